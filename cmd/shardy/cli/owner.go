package cli

import (
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/internal/storage"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/events/blobs"
)

// repairOwners keeps the stores of a service usable after root has run a command on them. Even a command that fails or
// only reads may create files, because opening a log does.
func repairOwners(a *core.App, c *cobra.Command) {
	for _, dir := range storeDirs(c) {
		if err := storage.RepairOwner(dir); err != nil {
			a.Logf("warning: run chown -R on %s, or its owner cannot use the files of root: %v", dir, err)
		}
	}
}

// storeDirs returns the directories of the stores that a command's flags name.
func storeDirs(c *cobra.Command) (dirs []string) {
	for _, name := range []string{"blobs", "blob-url"} {
		if f := c.Flag(name); f != nil && f.Value.String() != "" {
			dirs = append(dirs, blobs.DirOf(f.Value.String()))
		}
	}
	f := c.Flag("data-dir")
	if f == nil || f.Value.String() == "" {
		return dirs
	}
	dirs = append(dirs, f.Value.String())
	for _, name := range []string{"log", "blobs"} { // Each may be a link to another disk.
		link := filepath.Join(f.Value.String(), name)
		if _, err := os.Readlink(link); err == nil {
			dirs = append(dirs, link)
		}
	}
	return dirs
}
