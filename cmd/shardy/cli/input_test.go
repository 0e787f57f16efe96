//go:build unix

package cli

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"io"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

func TestNoCommandOverwritesItsInput(t *testing.T) {
	soaktest.SkipShort(t)
	s := newScript(t)
	for _, name := range []string{"photos/a", "photos/deep/b", "in", "nested/nested/a", "nested/a", "folder/server.key"} {
		s.write(name, []byte("original"))
	}
	if err := errors.Join(
		os.Symlink("in", "soft"), os.Link("in", "hard"), os.Symlink("photos", "album"), os.Symlink("photos/deep", "inner"),
		os.Mkdir("links", 0o700), os.Symlink("../photos/deep/b", "links/a"), os.Mkdir("copies", 0o700), os.Link("photos/a", "copies/a"),
	); err != nil {
		t.Fatal(err)
	}
	for _, line := range []string{
		"run echo.wasm --input in -o in", "run echo.wasm --input in -o soft", "run echo.wasm --input soft -o hard",
		"run echo.wasm --input in -o photos/../in", "run echo.wasm --input in -o echo.wasm", "run echo.wasm --input in --canary nested/a -o nested/a",
		"run program.wasm --input in --data d=photos/a -o album/a",
		"run echo.wasm --split files --input photos -o photos/", "run echo.wasm --split files --input album -o photos",
		"run echo.wasm --split files --input photos -o photos/new/out", "run echo.wasm --split files --input photos -o inner/out",
		"run echo.wasm --split files --input photos -o links", "run echo.wasm --split files --input photos -o copies",
		"run echo.wasm --split files --input links -o links/../links", "run echo.wasm --split files --input nested/nested -o nested/nested/.",
		"wasm run echo.wasm --input in -o hard", "wasm run echo.wasm --input in -o echo.wasm", "gpu run in --input soft -o in",
		"infer in -o soft", "infer echo.wasm --input photos/a -o album/a", "infer echo.wasm --input in --classes photos/a -o photos/a",
		"audit bundle 01k9x2 --data-dir folder -o folder/server.key", "ledger validators approve in --key folder -o folder/server.key",
	} {
		s.check(line, core.ExitUsage, "would overwrite")
	}
	s.write("colors.onnx", colorNetwork.Bytes())
	s.check("infer colors.onnx --input photos -o copies/a", core.ExitUsage, "would overwrite")
	s.expectNothingSubmitted()
	if _, err := os.Stat("photos/new"); err == nil {
		t.Error("a refused output directory was created")
	}
	// The parent has no file named b.
	s.check("run echo.wasm --split files --input photos/deep -o photos --timeout 1m", core.ExitOK, "")
}

func TestRedirectedStreamsAreFilesToo(t *testing.T) {
	s := newScript(t)
	s.write("in", []byte("original"))
	file, err := os.OpenFile("in", os.O_RDWR|os.O_APPEND, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	for _, line := range []string{"wasm run echo.wasm -o in", "wasm run echo.wasm --input in"} {
		var stderr strings.Builder
		if code := run(t.Context(), strings.Fields(line), file, file, &stderr, func(string) string { return "" }); code != core.ExitUsage || s.read("in") != "original" {
			t.Errorf("%s: exit code %d, %q", line, code, &stderr)
		}
	}
}

func TestEveryDirectoryEntryIsProcessedOrReported(t *testing.T) {
	s := newScript(t)
	for _, name := range []string{"dir/a", "dir/.dot", "dir/.git/x", "elsewhere/b"} {
		s.write(name, []byte(name))
	}
	if err := errors.Join(
		os.Symlink("../elsewhere/b", "dir/file-link"), os.Symlink("..", "dir/dir-link"), os.Symlink("nothing", "dir/broken"),
		syscall.Mkfifo("dir/fifo", 0o600), os.Symlink("dir", "root-link"),
	); err != nil {
		t.Fatal(err)
	}
	s.check("run echo.wasm --split files --input dir -o out --timeout 1m", core.ExitOK, "2 chunks")
	for _, name := range []string{".dot", ".git", "dir-link", "broken", "fifo"} {
		if !strings.Contains(s.err, "dir/"+name+" is left out") {
			t.Errorf("%s is not reported: %s", name, s.err)
		}
	}
	if got := s.read("out/file-link"); got != "elsewhere/b" {
		t.Errorf("the output for a link is %q", got)
	}
	s.check("run echo.wasm --split files --input root-link --hidden --detach --json", core.ExitOK, "")
	var done submit.RunResult
	if err := json.Unmarshal([]byte(s.out), &done); err != nil || done.Chunks != 4 || len(done.Notes) != 3 {
		t.Errorf("with --hidden: %s, %v", s.out, err)
	}
}

func TestFailedFilesAreNamed(t *testing.T) {
	s := newScript(t)
	s.world.Release(func(w *operatortest.World, task actors.Task) {
		if task.Spec.Input.Size == 1 {
			operatortest.Echo(w, task)
		} else {
			operatortest.Trap(w, task)
		}
	})
	s.write("dir/good", []byte("a"))
	s.write("dir/bad", []byte("ab"))
	s.write("out/bad", []byte("stale"))
	s.check("run echo.wasm --split files --input dir -o out --max-failures 1 --timeout 1m", core.ExitOK, "bad (chunk 0) failed: the module trapped")
	if _, err := os.Stat("out/bad"); err == nil || s.read("out/good") != "a" {
		t.Errorf("the stale output: %v; the good one: %q", err, s.read("out/good"))
	}
}

func TestInferReportsSkippedInput(t *testing.T) {
	soaktest.SkipShort(t)
	s := newScript(t)
	s.step([]string{"workers", "compute"})
	s.write("line.onnx", linearNetwork.Bytes())
	s.write("typo.csv", []byte("1,2o\n3,4\n"))
	s.check("infer line.onnx --input typo.csv", core.ExitUsage, `line 1 ("1", "2o") may be a header or a sample`)
	s.write("title.csv", []byte("Sales\na,b\n3,4\n"))
	s.check("infer line.onnx --input title.csv --timeout 1m", core.ExitOK, "skipping the titles or comments above line 2 of title.csv")
	s.write("colors.onnx", colorNetwork.Bytes())
	s.write("photos/Thumbs.db", nil)
	s.write("photos/.a.png", nil)
	s.check("infer colors.onnx --input photos", core.ExitUsage, "photos/Thumbs.db is skipped")
	s.check("infer colors.onnx --input photos", core.ExitUsage, "photos/.a.png is left out")
}

func TestSurplusInputIsRefused(t *testing.T) {
	s := newScript(t)
	for _, command := range []string{"run m", "infer m", "wasm run m", "wasm bench m", "gpu run k", "job submit m", "dlq edit j", "example run ocr"} {
		s.check(command+" --input a --input b", core.ExitUsage, `--input takes one value but was given "a" and "b"`)
		s.check(command+" --input a b", core.ExitUsage, `unexpected argument "b"`)
	}
	s.check("run echo.wasm --canary -", core.ExitUsage, "cannot both read stdin")
	root, _ := newRoot(strings.NewReader(""), io.Discard, io.Discard, func(string) string { return "" }, nil)
	everyCommand(root, func(c *cobra.Command) {
		if c.Runnable() && c.Args == nil && !strings.Contains(c.Use, "...") {
			t.Errorf("%s ignores surplus arguments", c.CommandPath())
		}
	})
}

func gzipped(t *testing.T, text string) []byte {
	t.Helper()
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	if _, err := io.WriteString(w, text); errors.Join(err, w.Close()) != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func TestCompressedInput(t *testing.T) {
	soaktest.SkipShort(t)
	s := newScript(t)
	small, large := "one\ntwo\n", strings.Repeat(strings.Repeat("x", 1023)+"\n", submit.MaxInput/1024+2048)
	packed := gzipped(t, large)
	s.write("twice", gzipped(t, string(gzipped(t, small))))
	s.check("run echo.wasm --input twice --split lines --detach", core.ExitUsage, "still compressed")
	s.expectNothingSubmitted()
	s.write("cut-short", packed[:len(packed)-6])
	s.check("run echo.wasm --input cut-short --split lines --detach", core.ExitFailed, "gzip input is truncated or corrupt")
	if p := s.onlyPipeline(); p.State != operatorv1.PipelineState_PIPELINE_STATE_CANCELLED {
		t.Errorf("the pipeline of the truncated input is %v", p)
	}

	s.write("small", gzipped(t, small))
	s.check("run echo.wasm --input small --split lines --chunk-size 1 --timeout 1m", core.ExitOK, "2 chunks")
	if s.out != small {
		t.Errorf("the output is %q", s.out)
	}
	if s.check("run echo.wasm --input small --timeout 1m", core.ExitOK, ""); s.out != s.read("small") {
		t.Errorf("without --split the input was changed to %q", s.out)
	}
	s.in = packed
	s.check("run echo.wasm --split lines --detach --json", core.ExitOK, "")
	var done submit.RunResult
	if err := json.Unmarshal([]byte(s.out), &done); err != nil || done.InputBytes != len(large) {
		t.Errorf("from stdin: %s, %v", s.out, err)
	}
}

func TestCSVFlags(t *testing.T) {
	soaktest.SkipShort(t)
	s := newScript(t)
	s.write("in", []byte("Title\ra\tb\r\"x\t1\ry\t2\r"))
	s.check("run echo.wasm --input in --split csv --no-quotes", core.ExitUsage, "add --header-line 2")
	s.check("run echo.wasm --input in --split csv --header-line 2", core.ExitUsage, "add --no-quotes")
	s.check("run echo.wasm --input in --split lines --no-quotes", core.ExitUsage, "require --split csv")
	s.check("run echo.wasm --input in --split csv --delimiter ab", core.ExitUsage, "one ASCII character")
	s.check("run echo.wasm --input in --split csv --header-line 2 --no-quotes --delimiter tab --chunk-size 1 --timeout 1m", core.ExitOK, "is left out")
	if want := "a\tb\n\"x\t1\na\tb\ny\t2\n"; s.out != want {
		t.Errorf("the output is %q, want %q", s.out, want)
	}
}
