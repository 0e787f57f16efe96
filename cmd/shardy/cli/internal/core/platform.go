package core

import (
	"runtime"

	"github.com/spf13/cobra"
)

// RefuseOnWindows returns an error on Windows that names a feature that needs a data directory. The
// stores there rely on syncing directories and on replacing open files, and Windows allows neither.
func RefuseOnWindows(feature, remedy string) error {
	if runtime.GOOS != "windows" {
		return nil
	}
	return Usagef("%s is not supported on Windows, which cannot hold a data directory safely: %s", feature, remedy)
}

// checkPlatform refuses a command that is given a data directory on Windows.
func checkPlatform(c *cobra.Command) error {
	if f := c.Flags().Lookup("data-dir"); f != nil && f.Value.String() != "" {
		return RefuseOnWindows("--data-dir", "run this command on Linux, for example in WSL")
	}
	return nil
}
