package sandbox

import (
	"archive/tar"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/framing"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// scratch loads testdata/scratch/scratch.c with the given settings, and returns a function that
// runs commands in it.
func scratch(t *testing.T, settings link.Settings) func(commands string) Result {
	t.Helper()
	soaktest.SkipShort(t)
	t.Parallel()
	return commandRunner(t, cProgram(t, "scratch/scratch.c"), settings, Task{FuelLimit: 1e11})
}

// commandRunner loads a program, and returns a function that runs it with the limits and the shared data of task.
func commandRunner(t *testing.T, program []byte, settings link.Settings, task Task) func(commands string) Result {
	t.Helper()
	program, err := link.Bind(program, settings)
	if err != nil {
		t.Fatal(err)
	}
	form, err := link.Prepare(program, false)
	if err != nil {
		t.Fatal(err)
	}
	s, name := open(t, Config{MaxModuleMemory: link.MaxMemory, MaxPayload: link.MaxMemory}), wasm.Name(form.Metered)
	if err := s.Load(t.Context(), name, form.Metered); err != nil {
		t.Fatal(err)
	}
	task.Module = name
	task.MaxOutput = 64 * mebibyte
	task.KeepErrors = true
	return func(commands string) Result {
		t.Helper()
		task.Input = []byte(commands + "\n")
		r, err := s.Run(t.Context(), task)
		if err != nil {
			t.Fatalf("%.60q: %v", commands, err)
		}
		return r
	}
}

func checkRuns(t *testing.T, run func(string) Result, runs []linkedRun) {
	t.Helper()
	for _, want := range runs {
		if got := run(want.input); string(got.Output) != want.output || got.Detail != want.detail || !strings.HasPrefix(got.Errors, want.errors) {
			t.Errorf("%.60q: %s, %.100q, %q, standard error %.200q", want.input, got.Status, got.Output, got.Detail, got.Errors)
		}
	}
}

// printed returns the output of the command "print".
func printed(size int) string {
	out := make([]byte, 0, size)
	for at := uint32(0); len(out) < size; at += 4 {
		out = binary.LittleEndian.AppendUint32(out, at*2654435761)
	}
	return string(out)
}

func TestFailureNamesTheLastDeniedCall(t *testing.T) {
	checkRuns(t, scratch(t, link.Settings{Files: []link.File{{Name: "d/a"}}}), []linkedRun{
		{input: "accept"},
		{input: "accept\nexit 1", detail: "exit status 1, after sock_accept failed: a job has no network access"},
		{input: "accept\nabort", detail: "unreachable, after sock_accept failed: a job has no network access"},
		{input: "abort", detail: "unreachable"},
		{input: "exit 2147483648", detail: "exit status -2147483648"},
		{input: "accept\nwrite dev/a x", detail: "exit status 9, after writing to /dev/a failed: /data and /dev are read-only"},
		{input: "write /data/d/a x", detail: "exit status 9, after writing to /data/d/a failed: /data and /dev are read-only"},
		{input: "write /out/a x", detail: "exit status 9, after writing to /out/a failed: /out exists only with --output-files"},
		{input: "mkdir /out", detail: "exit status 9, after writing to /out failed: /out exists only with --output-files"},
		{input: "write /tmp/missing/a x", detail: "exit status 9"},
		{
			input:  "write /dev/\x1b" + strings.Repeat("x", 200) + " x",
			detail: "exit status 9, after writing to /dev/?" + strings.Repeat("x", 95) + "... failed: /data and /dev are read-only",
		},
		{input: "claim 99", detail: "exit status 9, after memory.grow failed: the program is out of memory; raise --memory"},
	})
}

func TestOutputAndFilesShareTheMemory(t *testing.T) {
	const full = "the files that the program writes do not fit in memory: write less, or raise --memory"
	checkRuns(t, scratch(t, link.Settings{}), []linkedRun{
		{input: "print 58720256", output: printed(56 * mebibyte)},
		{input: "fill 50 10240\nprint 16777216\nfill 0 0", output: printed(16 * mebibyte)},
		{input: "print 4294967295", detail: "standard output does not fit in memory: write less, or raise --memory; --max-output also limits the output"},
		{input: "size /tmp/a 70000000", detail: full},
		{input: "claim 40\nsize /tmp/a 30000000", detail: full},
		{input: "size /tmp/a 30000000\nclaim 40", detail: "exit status 9, after memory.grow failed: the program is out of memory; raise --memory"},
		{input: "fill 100 307200\nclean\nclaim 56", output: "100\n"},
		// The program can take all but 4 MiB and its moved stack, and still print afterwards.
		{input: "hoard\nprint 4063232", output: printed(4063232), errors: "959 pages"},
		// A reused instance starts with an empty /tmp.
		{input: "write /tmp/a x\ncat /tmp/a", output: "x"},
		{input: "write /tmp/b x\nclean", output: "1\n"},
		{input: "write /tmp/a x"},
		{input: "clean", output: "0\n"},
	})
}

// Files keep their content while the heap is compacted again and again.
func TestFilesInTightMemory(t *testing.T) {
	checkRuns(t, scratch(t, link.Settings{Memory: 5 * mebibyte}), []linkedRun{
		{input: "churn 1 4400000"},
		{input: "churn 3 4400000"},
		{input: "print 65536\nchurn 40 4400000\nprint 65536", output: printed(65536) + printed(65536)},
		{input: "churn 2000 4200000"},
		{input: "fill 2 2201600"},
	})
}

func TestFileOperationsTakeLinearFuel(t *testing.T) {
	run := scratch(t, link.Settings{})
	for _, c := range []struct{ small, large string }{
		{"fill 1000 256\nclean", "fill 20000 256\nclean"},
		{"fill 2 1280000", "fill 2 25600000"},
		{"fill 1000 2560", "fill 1000 51200"},
	} {
		small, large := run(c.small), run(c.large)
		if small.Status != OK || large.Status != OK || large.FuelUsed > 26*small.FuelUsed {
			t.Errorf("%q: %s after %d units; 20 times the work: %s %s after %d", c.small, small.Status, small.FuelUsed, large.Status, large.Detail, large.FuelUsed)
		}
	}
}

// members lists an archive as NAME=CONTENT.
func members(t *testing.T, archive []byte) (all []string) {
	t.Helper()
	for r := tar.NewReader(bytes.NewReader(archive)); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return all
		}
		content, readErr := io.ReadAll(r)
		if err != nil || readErr != nil || h.Typeflag != tar.TypeReg {
			t.Fatalf("member %d: %+v, %v, %v", len(all), h, err, readErr)
		}
		all = append(all, fmt.Sprintf("%s=%s", h.Name, content))
	}
}

func TestOutputFiles(t *testing.T) {
	run := scratch(t, link.Settings{OutputFiles: true})
	deep, mkdirs := "", ""
	for range 4 {
		deep += strings.Repeat("d", 254) + "/"
		mkdirs += "mkdir /out/" + deep + "\n"
	}
	hundred := strings.Repeat("x", 100)
	for commands, want := range map[string][]string{
		"mkdir /out/empty": nil,
		"mkdir /out/d\nwrite /out/d/Ä one\nwrite /out/b two\nsize /out/c 0\nwrite /tmp/t no\nenv X":  {"stdout=unset\n", "d/Ä=one", "b=two", "c="},
		"mkdir /tmp/d\nwrite /tmp/d/a x\nwrite /out/b y\nrename /tmp/d /out/e\nrename /out/b /tmp/b": {"e/a=x"},
		"write /out/stdout x\nexit 0":                                 {"stdout=x"},
		"write /out/" + hundred + " a\nwrite /out/" + hundred + "y b": {hundred + "=a", hundred + "y=b"},
		mkdirs + "write /out/" + deep + "last x":                      {deep + "last=x"},
		"claim 40\nsize /out/a 16000000":                              {"a=" + strings.Repeat("\x00", 16000000)},
	} {
		r := run(commands)
		if got := members(t, r.Output); r.Status != OK || !slices.Equal(got, want) {
			t.Errorf("%.60q: %s %s, %.200q, want %.200q", commands, r.Status, r.Detail, got, want)
		}
	}
	checkRuns(t, run, []linkedRun{
		{input: "write /out/stdout x\nenv X", detail: "the program wrote both /out/stdout and standard output, which --output-files stores under that name: rename the file"},
		{input: mkdirs + "write /out/" + deep + "later x", detail: "the path of an output file is longer than 1,024 bytes"},
		{input: "size /tmp/a 60000000" + tinyFiles(8000), detail: "the output files and their archive do not fit in memory: write less, or raise --memory; --max-output also limits the output"},
		{input: "write out x", detail: "exit status 9, after writing to /out failed: the names data, dev, out and tmp are reserved"},
	})
}

func tinyFiles(n int) string {
	var commands strings.Builder
	for i := range n {
		fmt.Fprintf(&commands, "\nwrite /out/%d x", i)
	}
	return commands.String()
}

func TestArchiveNeedsNoSecondCopy(t *testing.T) {
	run := scratch(t, link.Settings{OutputFiles: true, Memory: 16 * mebibyte})
	const large = 9_000_000
	blank := strings.Repeat("\x00", large)
	for commands, want := range map[string][]string{
		"print 9437184\nwrite /out/a x\nwrite /tmp/t y\nwrite /out/b z":                    {"stdout=" + printed(9*mebibyte), "a=x", "b=z"},
		"write /out/a x\nsize /out/b 9000000\nwrite /out/c y\nprint 65536\nwrite /out/d z": {"stdout=" + printed(65536), "a=x", "b=" + blank, "c=y", "d=z"},
		"size /out/a 9000000\nwrite /tmp/t y\nwrite /out/b z\nclean":                       {"stdout=1\n", "a=" + blank, "b=z"},
	} {
		r := run(commands)
		if got := members(t, r.Output); r.Status != OK || !slices.Equal(got, want) {
			t.Errorf("%q: %s %s, %.40q", commands, r.Status, r.Detail, got)
		}
	}
}

func TestChunkEnv(t *testing.T) {
	const malformed = "with --chunk-env, the input must begin with NAME=VALUE strings, each followed by a zero byte, and then one more zero byte"
	checkRuns(t, scratch(t, link.Settings{ChunkEnv: true, Env: []string{"A=fixed"}}), []linkedRun{
		{input: string(link.ChunkEnv([]string{"B=x=y", "C="})) + "env A\nenv B\nenv C", output: "fixed\nx=y\n\n"},
		{input: string(link.ChunkEnv(nil)) + "env B", output: "unset\n"},
		{input: "B=x\x00\x00cat /dev/stdin", output: "cat /dev/stdin\n"},
		{input: "env B", detail: malformed},
		{input: "B=x", detail: malformed},
		{input: "B\x00\x00", detail: malformed},
		{input: "=x\x00\x00", detail: malformed},
	})
}

func TestFilesInTheChunk(t *testing.T) {
	run := scratch(t, link.Settings{ChunkEnv: true, OutputFiles: true, Files: []link.File{{Name: "d/a", Data: []byte("old")}}})
	header := func(paths ...string) string {
		var h framing.Header
		for _, path := range paths {
			h.Files = append(h.Files, framing.File{Path: path, Data: []byte("<" + path + ">")})
		}
		return string(h.Append(nil))
	}
	r := run(header("d/a", "e/f/b", "c") + "cat d/a\ncat /data/d/a\nwrite c new\nrename e g")
	if got := members(t, r.Output); !slices.Equal(got, []string{"stdout=<d/a>old", "g/f/b=<e/f/b>", "c=new"}) {
		t.Errorf("got %q, %s", got, r.Detail)
	}
	for _, path := range []string{"", "/a", "a/", "../a", "d", "d/a/b", "data/x", "dev/stdout", strings.Repeat("x", 256)} {
		if r := run(header(path)); !strings.Contains(r.Detail, "invalid or reserved name") {
			t.Errorf("%q: got %q", path, r.Detail)
		}
	}
	// The host and the Go package agree on all truncations and small changes of a header.
	valid := "=aarg\x00A=b\x00" + header("x")
	for i := range len(valid) {
		for _, chunk := range []string{valid[:i], valid[:i] + "\xff" + valid[i+1:]} {
			_, _, err := framing.CutHeader([]byte(chunk + "\n"))
			if r := run(chunk); strings.HasPrefix(r.Detail, "with --chunk-env") != (err != nil) {
				t.Errorf("%q: got %q and %v", chunk, r.Detail, err)
			}
		}
	}
}

func TestOKStatuses(t *testing.T) {
	checkRuns(t, scratch(t, link.Settings{OKStatuses: []uint8{1, 255}}), []linkedRun{
		{input: "write /dev/stderr warning\nwrite /dev/stdout a\nexit 1\nabort", output: "a", errors: "warning"},
		{input: "exit 255"},
		{input: "exit 0"},
		{input: "exit 2", detail: "exit status 2"},
		{input: "exit 257", detail: "exit status 257"},
	})
}
