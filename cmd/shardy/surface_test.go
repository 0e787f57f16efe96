package main

import (
	_ "embed"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli"
)

// surface lists every released command and flag, one per line.
//
//go:embed testdata/surface.txt
var surface string

// TestReleasedCommandsAndFlagsStillExist checks that no released command or flag has been moved or
// removed.
func TestReleasedCommandsAndFlagsStillExist(t *testing.T) {
	root := cli.NewRoot(processCommands()...)
	lines := strings.Split(strings.TrimSpace(surface), "\n")
	if len(lines) < 500 {
		t.Fatalf("testdata/surface.txt has only %d lines", len(lines))
	}
	for _, line := range lines {
		path, flag, _ := strings.Cut(strings.TrimSpace(line), " --")
		c, _, err := root.Find(strings.Fields(path)[1:])
		switch {
		case err != nil || c.CommandPath() != path:
			t.Errorf("released command %q is missing; scripts depend on it, so keep it (hidden if it has a replacement)", path)
		case flag != "" && c.Flag(flag) == nil:
			t.Errorf("released flag --%s of %q is missing; scripts depend on it, so keep it (hidden if it has a replacement)", flag, path)
		}
	}
}
