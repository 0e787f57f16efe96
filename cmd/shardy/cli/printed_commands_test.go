package cli

import (
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/events/soaktest"
)

// bash runs a command line and returns its output.
func bash(t *testing.T, line string) string {
	t.Helper()
	soaktest.Need(t, soaktest.Programs("bash"))
	out, err := exec.CommandContext(t.Context(), "bash", "-c", line).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", line, err, out)
	}
	return string(out)
}

func TestPrintedCommandsKeepPathsWhole(t *testing.T) {
	soaktest.SkipShort(t)
	s := newScript(t)
	printed := regexp.MustCompile(`shardy (run|infer|serve|example) .*`)
	for i, command := range []string{"example export primes", "example export ocr", "cluster invite"} {
		for _, path := range []string{"Ann's  $files", "a\tb's"} {
			path += strconv.Itoa(i)
			s.expect(t, 0, "", append(strings.Fields(command), path)...)
			if words := bash(t, `printf '%s\n' `+printed.FindString(s.out)); !strings.Contains(words, "\n"+path) {
				t.Errorf("no word begins with %q:\n%s", path, s.out)
			}
		}
	}
}
