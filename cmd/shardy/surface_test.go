package main

import (
	_ "embed"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli"
)

// surface is what a release offered: each command, and each flag of it, a line each.
//
//go:embed testdata/surface.txt
var surface string

// TestWhatWasReleasedIsOffered finds every command and flag of the release where it was.
func TestReleasedCommandsAndFlagsStillExist(t *testing.T) {
	root := cli.NewRoot(serveCommand(), workerCommand(), devCommand(), demoCommand(), logCommand())
	lines := strings.Split(strings.TrimSpace(surface), "\n")
	if len(lines) < 500 {
		t.Fatalf("testdata/surface.txt has only %d lines", len(lines))
	}
	for _, line := range lines {
		path, flag, _ := strings.Cut(strings.TrimSpace(line), " --")
		c, _, err := root.Find(strings.Fields(path)[1:])
		switch {
		case err != nil || c.CommandPath() != path:
			t.Errorf("gone: %q. People's scripts call it: keep it, hidden if there is a better one", path)
		case flag != "" && c.Flag(flag) == nil:
			t.Errorf("gone: --%s of %q. People's scripts use it: keep it, hidden if there is a better one", flag, path)
		}
	}
}
