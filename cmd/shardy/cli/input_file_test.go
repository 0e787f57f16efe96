package cli

import (
	"strings"
	"testing"
)

// TestCommandsUseSharedNumberSyntax checks that both local and inherited numeric flags use the
// number syntax of cmdline.ReadNumbers.
func TestCommandsUseSharedNumberSyntax(t *testing.T) {
	root := NewRoot()
	c, _, err := root.Find([]string{"job", "list"})
	if err != nil {
		t.Fatal(err)
	}
	for flag, want := range map[string]string{"limit": "10", "timeout": "0s"} {
		if err := c.ParseFlags([]string{"--limit", "010"}); err != nil {
			t.Fatal(err)
		}
		if got := c.Flag(flag).Value.String(); got != want {
			t.Errorf("--%s is %s, want %s", flag, got, want)
		}
	}
	if help := c.UsageString(); strings.Contains(help, "(default 0") || !strings.Contains(help, "(default 100)") {
		t.Errorf("%s", help)
	}
	if err := c.ParseFlags([]string{"--timeout", "30"}); err == nil || !strings.Contains(err.Error(), "want a duration with a unit") {
		t.Error(err)
	}
}
