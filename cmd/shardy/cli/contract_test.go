package cli

import (
	"io"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func everyCommand(c *cobra.Command, do func(*cobra.Command)) {
	do(c)
	for _, sub := range c.Commands() {
		everyCommand(sub, do)
	}
}

// TestEveryCommandIsDocumented checks that every command has a description, a valid example and an
// entry in JSON.md.
func TestEveryCommandIsDocumented(t *testing.T) {
	contract, err := os.ReadFile("../JSON.md")
	if err != nil {
		t.Fatal(err)
	}
	root, _ := newRoot(strings.NewReader(""), io.Discard, io.Discard, func(string) string { return "" }, nil)
	seen := 0
	everyCommand(root, func(c *cobra.Command) {
		if c.HasSubCommands() {
			return
		}
		seen++
		if c.Short == "" || c.Example == "" {
			t.Errorf("%s has no description or no example", c.CommandPath())
		}
		for line := range strings.SplitSeq(c.Example, "\n") {
			fields := strings.Fields(regexp.MustCompile(`[<>].*|'[^']*'`).ReplaceAllString(line, "x"))
			if len(fields) == 0 || fields[0] != "shardy" {
				t.Errorf("%s: example %q does not start with shardy", c.CommandPath(), line)
				continue
			}
			found, rest, err := root.Find(fields[1:])
			if err != nil || found != c {
				t.Errorf("%s: example %q runs a different command", c.CommandPath(), line)
				continue
			}
			if err := found.ParseFlags(rest); err != nil {
				t.Errorf("%s: example %q: %v", c.CommandPath(), line, err)
			}
		}
		if !strings.Contains(string(contract), "`"+strings.TrimPrefix(c.CommandPath(), "shardy ")+"`") {
			t.Errorf("JSON.md does not mention %s", c.CommandPath())
		}
	})
	if seen < 40 {
		t.Errorf("visited only %d commands, want at least 40", seen)
	}
}
