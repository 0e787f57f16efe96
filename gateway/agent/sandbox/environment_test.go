package sandbox

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

func TestWorkingDirectoryReturnsOnlyWrittenFiles(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	files := []link.File{
		{Name: "a", Data: []byte("embedded")},
		{Name: "d/first", Shared: 2},
		{Name: "d/long-name-of-a-file", Shared: 6},
		{Name: "tmp", Data: []byte("reserved")},
		{Name: "data/n", Data: []byte("nested")},
	}
	shared := &Shared{Name: [32]byte{1}, Size: 8, Load: func(context.Context) iter.Seq2[[]byte, error] {
		return func(yield func([]byte, error) bool) { yield([]byte("12shared"), nil) }
	}}
	settings := link.Settings{OutputFiles: true, Files: files}
	run := commandRunner(t, cProgram(t, "scratch/scratch.c"), settings, Task{FuelLimit: 1e10, Shared: shared})
	for commands, want := range map[string][]string{
		"touch a\ncat a\ncat ./d/first":                   {"stdout=embedded12"},
		"cat data/tmp\ncat data/n\nwrite tmp/t x":         {"stdout=reservednested"},
		"write b 1\nwrite d/c 2\nwrite out/a 3":           {"a=3", "d/c=2", "b=1"},
		"write a new\ncat /data/a":                        {"stdout=embedded", "a=new"},
		"append a +\nappend d/first +":                    {"a=embedded+", "d/first=12+"},
		"size a 3\nsize d/first 3":                        {"a=emb", "d/first=12\x00"},
		"write b new\nrename b a":                         {"a=new"},
		"rename d/long-name-of-a-file b":                  {"b=shared"},
		"rename d out/e":                                  {"e/first=12", "e/long-name-of-a-file=shared"},
		"remove a\nwrite b x\ncat data/a":                 {"stdout=embedded", "b=x"},
		"hoard\nchurn 9 3000000\nappend a +\nwrite d/c x": {"a=embedded+", "d/c=x"},
	} {
		r := run(commands)
		if got := members(t, r.Output); r.Status != OK || !slices.Equal(got, want) {
			t.Errorf("%q: %s %s, %q, want %q", commands, r.Status, r.Detail, got, want)
		}
	}
	const twice = "an output in the working directory has the name of one in /out, or of standard output: rename it"
	checkRuns(t, run, []linkedRun{
		{input: "write b 1\nwrite out/b 2", detail: twice, errors: "shardy: two outputs are named b\n"},
		{input: "write stdout 1\nenv X", detail: twice},
	})
}

func TestDiscardedFilesAreReported(t *testing.T) {
	const warning = "shardy: without --output-files, the files in the working directory are discarded, such as a\n"
	const lost = "the program printed nothing, but wrote files in its working directory: add --output-files"
	checkRuns(t, scratch(t, link.Settings{}), []linkedRun{
		{input: "write a x", detail: lost, errors: warning},
		{input: "write a x\ncat a", output: "x", errors: warning},
		{input: "write a x\nremove a\nsize b 0\nmkdir c"},
	})
}

func TestFailureKeepsTheEndOfStandardOutput(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	run := commandRunner(t, cProgram(t, "scratch/scratch.c"), link.Settings{}, Task{FuelLimit: 2e7})
	for _, lines := range []int{1, 20, 41, 75, 82, 200} { // The excerpt crosses every boundary of the buffers.
		var both, onlyErrors, output strings.Builder
		for i := range lines {
			fmt.Fprintf(&both, "write /dev/stdout %040d\nwrite /dev/stderr e%049[1]d\n", i)
			fmt.Fprintf(&onlyErrors, "write /dev/stderr e%049d\n", i)
			fmt.Fprintf(&output, "%040d", i)
		}
		want := run(onlyErrors.String() + "exit 0").Errors
		if got := run(both.String() + "exit 0").Errors; got != want {
			t.Errorf("%d lines: standard error after a success is %q, want %q", lines, got, want)
		}
		for _, end := range []string{"exit 1", "abort"} {
			stderr, stdout := link.SplitErrors(run(both.String() + end).Errors)
			if len(stdout) < min(output.Len(), 600) || !strings.HasSuffix(output.String(), stdout) ||
				!strings.HasSuffix(stderr, want[max(len(want)-1000, 0):]+"\n") {
				t.Errorf("%d lines, %s: got %q and %q", lines, end, stderr, stdout)
			}
		}
	}
	if r := run("spin"); r.Status != OutOfFuel || !strings.HasSuffix(r.Errors, "again\nagain\n") {
		t.Errorf("%s: %q", r.Status, r.Errors)
	}
	if r := run("env X\nprint 4\nabort"); r.Errors != "" {
		t.Errorf("binary output is shown: %q", r.Errors)
	}
}

func TestClocksFollowTheChunkAndTheFuelUsed(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	program := cProgram(t, "scratch/clocks.c")
	run := commandRunner(t, program, link.Settings{}, Task{FuelLimit: 6e7})
	generous := commandRunner(t, program, link.Settings{}, Task{FuelLimit: 1e12})
	seen := map[string]bool{}
	for chunk := range 10 {
		r := run(strconv.Itoa(chunk))
		if other := generous(strconv.Itoa(chunk)); r.Status != OK || r.FuelUsed < 4e7 || !slices.Equal(r.Output, other.Output) {
			t.Fatalf("%s, %q after %d units; with a higher limit, %q", r.Status, r.Output, r.FuelUsed, other.Output)
		}
		for _, seed := range strings.Fields(string(r.Output))[:4] {
			if seen[seed] || seed[0] == '-' {
				t.Errorf("chunk %d has a repeated or negative seed: %s", chunk, r.Output)
			}
			seen[seed] = true
		}
	}
	python := commandRunner(t, program, link.Settings{Files: []link.File{{Name: "lib.zip"}}}, Task{FuelLimit: 1e12})
	const counted = "0 1 3000 0 4999"
	checkRuns(t, python, []linkedRun{{input: "1", output: counted}, {input: "2", output: counted}})
}

func FuzzParseWazeroTrace(f *testing.F) {
	f.Add("wasm stack trace:\n\t.$3(i32) i32", uint32(7))
	f.Fuzz(func(t *testing.T, text string, last uint32) {
		got := parseWazeroTrace(fmt.Sprintf("%s\n\t.$%d()", text, last))
		if len(got) == 0 || got[len(got)-1] != last {
			t.Errorf("got %v, want %d at the end", got, last)
		}
	})
}
