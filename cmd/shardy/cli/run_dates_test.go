package cli

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/events/soaktest"
)

func TestRunWarnsOfEqualSeedsFromTheDate(t *testing.T) {
	soaktest.Need(t, soaktest.WASICompiler())
	s := newScript(t)
	s.step([]string{"workers", "compute"})
	for _, c := range []struct {
		seed, input  string
		equal, warns bool
	}{
		{seed: "time(0)", input: "seed 161589\nseed 163095\n", equal: true, warns: true},
		{seed: "time(0)", input: "seed 161589\nseed 163096\n"},
		{seed: "time(0)", input: "seed 161589\nseed 161589\n", equal: true},
		{seed: "7LL", input: "seed 161589\nseed 163095\n", equal: true},
	} {
		compile := exec.CommandContext(t.Context(), "clang-19", "--target=wasm32-wasi", "--sysroot=/usr", "-xc", "-", "-o", "-")
		compile.Stdin = strings.NewReader("#include <stdio.h>\n#include <time.h>\n" +
			`int main() { printf("%lld\n", ` + c.seed + "); }")
		program, err := compile.Output()
		if err != nil {
			t.Fatal(err)
		}
		s.write("seed.wasm", program)
		s.write("input", []byte(c.input))
		s.expect(t, 0, "", strings.Fields("run seed.wasm --input input --split lines --chunk-size 12 --timeout 5m")...)
		seeds := strings.Fields(s.out)
		warns := strings.Count(s.err, "chunks 0 and 1 start at the same time(0)") == 1
		if len(seeds) != 2 || (seeds[0] == seeds[1]) != c.equal || warns != c.warns {
			t.Errorf("%+v: got the seeds %v and\n%s", c, seeds, s.err)
		}
	}
}
