package main

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/orchestrator/identity"
)

func TestClusterFlags(t *testing.T) {
	secrets, err := identity.NewCluster("")
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "cluster.json")
	if err := secrets.Write(file); err != nil {
		t.Fatal(err)
	}
	whole := []string{
		"--cluster", file, "--log", "esdb://127.0.0.1:2113?tls=false", "--data-dir", "a", "--blob-url", "shared", "--node", "a",
		"--cluster-listen", "0.0.0.0:7440", "--cluster-announce", "anna:7440",
	}
	_, f := parseServeFlags(t, whole...)
	cfg, err := f.config(os.Stderr)
	if err != nil || cfg.Validate() != nil {
		t.Fatal(err, cfg.Validate())
	}
	if c := cfg.Cluster; *c.Secrets != *secrets || c.Listen != "0.0.0.0:7440" || c.Announce != "anna:7440" {
		t.Errorf("%+v", c)
	}
	if _, f = parseServeFlags(t); f.cluster != (clusterFlags{listen: clusterListen}) {
		t.Errorf("without flags: %+v", f.cluster)
	} else if cfg, err := f.config(os.Stderr); err != nil || cfg.Cluster != nil {
		t.Errorf("cluster is configured without --cluster: %+v, %v", cfg.Cluster, err)
	}
	_, f = parseServeFlags(t, "--cluster-announce", "anna:7440")
	if _, err := f.config(os.Stderr); err == nil || !strings.Contains(err.Error(), "shardy cluster invite") {
		t.Errorf("--cluster-announce without --cluster: %v", err)
	}
	_, f = parseServeFlags(t, "--cluster", file+"x")
	if _, err := f.config(os.Stderr); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("no such file: %v", err)
	}
	if err := os.WriteFile(file, []byte("{}"), 0o600); err != nil {
		t.Fatal(err)
	}
	_, f = parseServeFlags(t, "--cluster", file)
	if _, err := f.config(os.Stderr); !errors.Is(err, identity.ErrClusterFile) {
		t.Errorf("invalid cluster file: %v", err)
	}
}
