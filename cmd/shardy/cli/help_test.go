package cli

import (
	"bytes"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
)

// TestUsageErrorsNameTheMistake checks that a usage error names the missing, surplus or misspelt
// word.
func TestUsageErrorsNameTheMistake(t *testing.T) {
	for line, want := range map[string]string{
		"jbo list":                   `unknown command "jbo" for "shardy": did you mean job?`,
		"job descrbe x":              `unknown command "descrbe" for "shardy job": did you mean describe?`,
		"zzzzzz":                     `unknown command "zzzzzz" for "shardy"`,
		"job describe":               `missing argument JOB (usage: shardy job describe JOB)`,
		"ledger transfer 77aa":       `missing argument AMOUNT (usage: shardy ledger transfer TO AMOUNT)`,
		"job describe a b":           `unexpected argument "b" (usage: shardy job describe JOB)`,
		"job list a":                 `unexpected argument "a" (usage: shardy job list)`,
		"run m.wasm --inptu x":       `unknown flag: --inptu: did you mean --input?`,
		"run m.wasm --zzzzzz":        `unknown flag: --zzzzzz`,
		"genesis create --chain lab": `required flag(s) "validator", "endow", "output" not set`,
	} {
		var out, errOut bytes.Buffer
		code := run(t.Context(), strings.Fields(line), strings.NewReader(""), &out, &errOut, func(string) string { return "" })
		if got, _, _ := strings.Cut(errOut.String(), "\n"); code != core.ExitUsage || got != "shardy: "+want {
			t.Errorf("%s: exit %d, %q, want %q", line, code, got, want)
		}
	}
}

func TestVersionFlag(t *testing.T) {
	var flag, verb bytes.Buffer
	for out, arg := range map[*bytes.Buffer]string{&flag: "--version", &verb: "version"} {
		if code := run(t.Context(), []string{arg}, strings.NewReader(""), out, out, func(string) string { return "" }); code != core.ExitOK {
			t.Errorf("%s: exit %d", arg, code)
		}
	}
	if !strings.HasPrefix(flag.String(), "shardy ") || flag.String() != verb.String() {
		t.Errorf("%q and %q", flag.String(), verb.String())
	}
}

// TestHelpFits checks that all help wraps to 80 columns, except for examples, which must stay
// intact for copying.
func TestHelpFits(t *testing.T) {
	var out bytes.Buffer
	root, _ := newRoot(strings.NewReader(""), &out, &out, func(string) string { return "" }, nil)
	cmdline.FitHelp(root, 80)
	everyCommand(root, func(c *cobra.Command) {
		out.Reset()
		if err := c.Help(); err != nil {
			t.Fatal(err)
		}
		text := strings.Replace(out.String(), c.Example, "", 1)
		for line := range strings.Lines(text) {
			if len([]rune(line)) > 81 && strings.Contains(strings.TrimSpace(line), " ") {
				t.Errorf("%s: %q", c.CommandPath(), line)
			}
		}
	})
}

// TestCompletion checks that shell completion offers IDs from the orchestrator and built-in names.
func TestCompletion(t *testing.T) {
	s := newScript(t)
	s.shardy([]string{"job", "submit", core.Hex(s.world.Module(t)), "--input", "echo.wasm"})
	job := strings.TrimSpace(s.out)
	for line, want := range map[string]string{
		"job describe " + job[:5]: job, "example run pr": "primes", "job submit ": core.Hex(s.world.Module(t)), "dlq describe ": "",
	} {
		if code := s.shardy(append([]string{"__complete"}, strings.Split(line, " ")...)); code != core.ExitOK {
			t.Errorf("%s: exit %d, %s", line, code, s.err)
		}
		if got, _, _ := strings.Cut(s.out, "\n"); strings.HasPrefix(got, ":") && want != "" || !strings.HasPrefix(got, ":") && got != want {
			t.Errorf("%s: offers %q, want %q", line, got, want)
		}
	}
}
