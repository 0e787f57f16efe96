package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli"
)

// TestDeploymentFilesUseValidCommands checks that this binary accepts the command lines in the
// systemd units and Compose files in docs/cluster.
func TestDeploymentFilesUseValidCommands(t *testing.T) {
	dir := filepath.Join("..", "..", "docs", "cluster")
	calls := map[string][]string{}
	units, err := filepath.Glob(filepath.Join(dir, "*.service"))
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range units {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		for line := range strings.Lines(string(text)) {
			if call, ok := strings.CutPrefix(line, "ExecStart=/usr/local/bin/shardy "); ok {
				calls[path] = strings.Fields(call)
			}
		}
	}
	for _, name := range []string{"compose.yaml", "log.yaml"} {
		text, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		var file struct {
			Services map[string]struct{ Command []string }
		}
		if err := yaml.Unmarshal(text, &file); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		for service, s := range file.Services {
			calls[name+" "+service] = s.Command
		}
	}
	if len(calls) != 6 {
		t.Fatalf("%d calls, want 6: two units, three orchestrators and a log", len(calls))
	}
	for where, args := range calls {
		c, rest, err := cli.NewRoot(serveCommand(), logCommand()).Find(args)
		if err != nil {
			t.Errorf("%s: %v", where, err)
			continue
		}
		if err := c.ParseFlags(rest); err != nil || !c.Runnable() || c.Flags().NArg() > 0 {
			t.Errorf("%s: %q: %v", where, args, err)
		}
	}
}

// The Debian package ships this unit and installs the binary in /usr/bin, but the manual builds it in /usr/local/bin.
func TestPackagedUnitNamesNoDirectory(t *testing.T) {
	text, err := os.ReadFile("../../docs/deploy/shardy.service")
	if err != nil || !strings.Contains(string(text), "\nExecStart=shardy ") {
		t.Errorf("the unit does not let systemd find the binary (error: %v)", err)
	}
}
