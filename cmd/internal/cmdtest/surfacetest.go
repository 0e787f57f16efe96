// Package cmdtest supports the tests of the commands. It checks that a program still has the commands and flags of its
// releases, and creates certificates.
package cmdtest

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

// CheckSurface reports each line of released that root lacks. A line is a command's path, optionally followed by one flag.
func CheckSurface(t *testing.T, root *cobra.Command, released string) {
	t.Helper()
	if released == "" {
		t.Fatal("the list of released commands is empty")
	}
	for line := range strings.Lines(released) {
		path, flag, _ := strings.Cut(strings.TrimSpace(line), " --")
		c, _, err := root.Find(strings.Fields(path)[1:])
		switch {
		case err != nil || c.CommandPath() != path:
			t.Errorf("released command %q is missing; scripts depend on it, so keep it (hidden if it has a replacement)", path)
		case flag != "" && !hasFlag(c, flag):
			t.Errorf("released flag --%s of %q is missing; scripts depend on it, so keep it (hidden if it has a replacement)", flag, path)
		}
	}
}

func hasFlag(c *cobra.Command, name string) bool {
	c.InitDefaultVersionFlag() // cobra otherwise adds --version only when the command runs.
	return c.Flag(name) != nil
}
