package main

import (
	_ "embed"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/internal/cmdtest"
)

// surface lists every released command and flag, one per line.
//
//go:embed testdata/surface.txt
var surface string

// TestReleasedCommandsAndFlagsStillExist checks that no released command or flag has been moved or
// removed.
func TestReleasedCommandsAndFlagsStillExist(t *testing.T) {
	cmdtest.CheckSurface(t, newRoot(), surface)
}
