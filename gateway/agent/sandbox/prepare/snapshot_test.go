package prepare_test

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox/prepare"
)

func TestMain(m *testing.M) {
	sandbox.ServeChild()
	os.Exit(m.Run())
}

var reactor = []string{"-DREACTOR", "-mexec-model=reactor"}

// compile builds testdata/table.c, or skips the test if the toolchain is missing.
func compile(t *testing.T, flags ...string) []byte {
	t.Helper()
	soaktest.Need(t, soaktest.WASICompiler())
	out := filepath.Join(t.TempDir(), "table.wasm")
	args := append([]string{"--target=wasm32-wasi", "--sysroot=/usr", "-O1", "-o", out, "testdata/table.c"}, flags...)
	if text, err := exec.CommandContext(t.Context(), "clang-19", args...).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, text)
	}
	return must(os.ReadFile(out))
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func take(t *testing.T, program []byte, action string) (prepare.Snapshot, error) {
	settings := link.Settings{Env: []string{"ACTION=" + action}, Files: []link.File{{Name: "factor", Data: []byte("3")}}}
	return prepare.TakeSnapshot(t.Context(), sandbox.Config{}, must(link.Bind(program, settings)), nil)
}

// runner admits a program as an orchestrator does, and returns a function that runs one of its tasks.
func runner(t *testing.T, program []byte) func(input string) sandbox.Result {
	form, box := must(link.Prepare(program, false)), must(sandbox.New(sandbox.Config{}))
	t.Cleanup(func() { box.Close() })
	must(box.Trial(t.Context(), form.Plain, form.Metered, []byte("1"), 100_000))
	return func(input string) sandbox.Result {
		t.Helper()
		res := must(box.Run(t.Context(), sandbox.Task{Module: sha256.Sum256(form.Metered), Input: []byte(input), FuelLimit: 1e10}))
		if res.Status != sandbox.OK {
			t.Fatalf("%q: %s: %s", input, res.Status, res.Detail)
		}
		return res
	}
}

func TestEveryTaskStartsAfterTheInitialiser(t *testing.T) {
	soaktest.SkipShort(t)
	for name, flags := range map[string][]string{"command": nil, "reactor": reactor} {
		program := compile(t, flags...)
		taken := must(take(t, program, ""))
		if again := must(take(t, program, "")); !bytes.Equal(again.Program, taken.Program) {
			t.Errorf("%s: two snapshots differ", name)
		}
		if link.HasInitialiser(taken.Program) || len(taken.Program) > len(program)+100_000 {
			t.Errorf("%s: the snapshot has an initialiser, or has grown from %d to %d bytes", name, len(program), len(taken.Program))
		}
		run := runner(t, taken.Program)
		for range 3 { // The third task runs in an instance that was reset.
			if res := run("5 5 999 1048575"); string(res.Output) != "75\n76\n2994003\n0\n" || res.FuelUsed > taken.Fuel/20 {
				t.Errorf("%s: got %q for %d fuel; the initialiser took %d", name, res.Output, res.FuelUsed, taken.Fuel)
			}
		}
		if got := run("constructed").Output; name == "reactor" && string(got) != "1\n" {
			t.Errorf("the constructors of a reactor ran %q times", got)
		}
	}
}

func TestChunksGetTheirOwnRandomNumbers(t *testing.T) {
	soaktest.SkipShort(t)
	run := runner(t, must(take(t, compile(t, append(reactor, "-DRESEED")...), "random")).Program)
	first, other, again := run("seed").Output, run("seed ").Output, run("seed").Output
	if bytes.Equal(first, other) || !bytes.Equal(first, again) {
		t.Errorf("got %q, then %q for another chunk, and %q for the first again", first, other, again)
	}
}

func TestStateThatCannotBeSavedIsRefused(t *testing.T) {
	soaktest.SkipShort(t)
	program := compile(t, reactor...)
	for action, want := range map[string]string{
		"random": "export a function shardy_reseed",
		"read":   "reads standard input",
		"write":  "writes to standard output",
		"create": "creates a file",
		"open":   "leaves descriptor 4 open",
		"close":  "closes or replaces descriptor 2",
		"exit":   "exits instead of returning",
		"fail":   "exit status 3; no index",
	} {
		_, err := take(t, program, action)
		if r, ok := errors.AsType[*prepare.Refusal](err); !ok || !strings.Contains(err.Error()+"; "+r.Stderr, want) {
			t.Errorf("%s: got %v, want %q", action, err, want)
		}
	}
}

func TestProgramCanUseItsWholeCallDepthWithoutTrapping(t *testing.T) {
	soaktest.SkipShort(t)
	got := runner(t, compile(t))("depth").Output
	if levels, _ := strconv.Atoi(strings.TrimSpace(string(got))); levels < 2500 || levels > 4000 {
		t.Errorf("got %q levels, want about 3,000", got)
	}
}

func TestClocksGoOnAfterTheInitialiser(t *testing.T) {
	soaktest.SkipShort(t)
	run := runner(t, must(take(t, compile(t, reactor...), "clock")).Program)
	for spaces := range 20 {
		if got := run("clock" + strings.Repeat(" ", spaces)).Output; string(got) != "1 0\n" {
			t.Errorf("got %q, want a later date and no second of uptime since the initialiser", got)
		}
	}
}

func TestInitialiserMayNotChangeADataFile(t *testing.T) {
	soaktest.SkipShort(t)
	if _, err := take(t, compile(t), "change"); err == nil || !strings.Contains(err.Error(), "changes one") {
		t.Errorf("got %v", err)
	}
}

func TestReadingTheDateDrawsAWarning(t *testing.T) {
	soaktest.SkipShort(t)
	program := compile(t, reactor...)
	for action, want := range map[string]bool{"clock": true, "": false} {
		if got := must(take(t, program, action)).Stderr; strings.Contains(got, "the same in every task") != want {
			t.Errorf("%q: got %q", action, got)
		}
	}
}
