package esdbserver

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/events/pebblelog"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// nodeClientsDir returns a directory with the official Node clients. It is SHARDY_NODE_CLIENTS or
// a fresh installation.
func nodeClientsDir(t *testing.T) string {
	t.Helper()
	soaktest.Need(t, soaktest.Programs("node"))
	if dir := os.Getenv("SHARDY_NODE_CLIENTS"); dir != "" {
		return dir
	}
	soaktest.NeedDownloads(t)
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(filepath.Join("testdata", "node"))); err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), "npm", "ci", "--no-audit", "--no-fund")
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("npm ci: %v\n%s", err, out)
	}
	return dir
}

// TestNodeClients drives the server with the unmodified official clients for Node.
func TestNodeClients(t *testing.T) {
	soaktest.SkipShort(t)
	dir := nodeClientsDir(t)
	script, err := os.ReadFile(filepath.Join("testdata", "node", "clients.mjs"))
	if err != nil {
		t.Fatal(err)
	}
	log, err := pebblelog.Open(t.TempDir(), pebblelog.Options{})
	if err != nil {
		t.Fatal(err)
	}
	_, addr := serve(t, log, Config{})
	for _, client := range []struct{ name, scheme string }{
		{"@eventstore/db-client", "esdb"},
		{"@kurrent/kurrentdb-client", "kurrentdb"},
	} {
		t.Run(strings.ReplaceAll(client.name, "/", " "), func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
			defer cancel()
			// The script is read from standard input, so that Node resolves packages in the working
			// directory.
			cmd := exec.CommandContext(ctx, "node", "--input-type=module", "-", client.name, client.scheme+"://"+addr+"?tls=false")
			cmd.Dir = dir
			cmd.Stdin = strings.NewReader(string(script))
			out, err := cmd.CombinedOutput()
			if err != nil || !strings.HasSuffix(strings.TrimSpace(string(out)), "ok") {
				t.Fatalf("%v\n%s", err, out)
			}
		})
	}
}
