package cli

import (
	"bytes"
	"fmt"
	"os"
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

// stackProgram fills as many bytes of its stack as its input says, and then prints the sum of a global array.
const stackProgram = `#include <stdio.h>
static volatile char global[200000];
int main(void) {
	int size, sum = 0;
	if (scanf("%d", &size) != 1) return 1;
	volatile char *local = (char *)__builtin_alloca(size);
	for (int i = 0; i < size; i++) local[i] = 1;
	for (int i = 0; i < 200000; i++) sum += global[i];
	printf("sum %d\n", sum);
}`

func TestAdvisedBuildProtectsTheGlobals(t *testing.T) {
	soaktest.SkipShort(t)
	soaktest.Need(t, soaktest.WASICompiler())
	manual, err := os.ReadFile("../../../docs/reference/modules.md")
	if err != nil {
		t.Fatal(err)
	}
	s := newScript(t)
	for _, source := range []string{"count.c", "count.cpp"} {
		s.write(source, []byte(stackProgram))
		s.expect(t, 4, "build it with `", "wasm", "run", source)
		advice := strings.Split(s.err, "`")[1]
		if !bytes.Contains(manual, []byte(advice)) {
			t.Errorf("the manual lacks the command %s", advice)
		}
		bash(t, advice+" -nostdlib++") // The C++ library is not among the basic tools.
		for _, size := range []int{100_000, 8_000_000} {
			s.write("size", fmt.Append(nil, size))
			s.expect(t, 0, "sum 0\n", "wasm", "run", "count.wasm", "--input", "size")
		}
		s.write("size", fmt.Append(nil, 8<<20+50_000))
		s.expect(t, 1, "out of bounds", "wasm", "run", "count.wasm", "--input", "size")
	}
}
