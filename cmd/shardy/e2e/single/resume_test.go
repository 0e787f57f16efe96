package single

import (
	"io"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
)

// TestFailedFilesAreReportedAndResumed follows a user whose directory has a broken file and one that
// needs more memory, through a restart of the orchestrator.
func TestFailedFilesAreReportedAndResumed(t *testing.T) {
	s := site.Open(t, site.QuickPolicy())
	s.StartWorkers(2, "--memory", "256")
	dir := t.TempDir()
	program, in, out := site.BuildProgram(t, "stamp"), filepath.Join(dir, "in"), filepath.Join(dir, "out")
	s.Must(os.MkdirAll(filepath.Join(in, "deep"), 0o755))
	write := func(name, text string) { s.Must(os.WriteFile(filepath.Join(in, name), []byte(text), 0o644)) }
	run := func(code int, flags ...string) site.Result {
		t.Helper()
		r := s.Shardy(append([]string{"run", program, "--input", in, "--split", "files", "--chunk-env", "--output-files", "-o", out}, flags...)...)
		if r.Code != code {
			t.Fatalf("exit code %d, want %d: %s", r.Code, code, r.ErrOut)
		}
		return r
	}
	want := map[string]string{"a/copy": "one", "a/sub/stamp": "a 0", "deep/b/copy": "two", "deep/b/sub/stamp": "deep/b 1"}
	write("a", "one")
	write("deep/b", "two")
	run(0)
	wantFiles(t, out, want)

	s.Stop()
	s.Start()
	s.MustRun("pipeline", "list") // It waits for the read model, in which verdicts are looked up.
	write("deep/b", "bad")
	tolerated := run(0, "--max-failures", "1")
	wantText(t, tolerated.ErrOut, "1 reused", "deep/b (chunk 1) failed: exit status 3", "| cannot read <b>this</b>")
	wantFiles(t, out, map[string]string{"a/copy": "one", "a/sub/stamp": "a 0"})
	id := regexp.MustCompile(`pipeline (\w+):`).FindStringSubmatch(tolerated.ErrOut)[1]
	wantText(t, s.MustRun("pipeline", "failures", id).Out, "deep/b", "exit status 3", "cannot read")
	s.Poll("the dashboard shows the failed chunk", func() bool {
		res, err := http.Get(s.URL() + "/pipelines/" + id)
		s.Must(err)
		defer res.Body.Close()
		page, err := io.ReadAll(res.Body)
		s.Must(err)
		return strings.Contains(string(page), "deep/b") && strings.Contains(string(page), "cannot read &lt;b&gt;this")
	})

	write("deep/b", "large")
	failed := run(1)
	wantText(t, failed.ErrOut, "deep/b (chunk 1) failed", "--memory 256")
	advice := regexp.MustCompile(`to compute the rest: shardy (.*)`).FindStringSubmatch(failed.ErrOut)
	if advice == nil {
		t.Fatalf("no advice to resume: %s", failed.ErrOut)
	}
	s.MustRun(strings.Fields(advice[1])...)
	want["deep/b/copy"] = "large"
	wantFiles(t, out, want)
	s.Stop()
	s.CheckLog()
}

func wantText(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%q is missing from:\n%s", part, text)
		}
	}
}

func wantFiles(t *testing.T, dir string, want map[string]string) {
	t.Helper()
	got := map[string]string{}
	err := fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() || name == ".shardy-outputs" || strings.HasPrefix(name, ".shardy-written/") {
			return err
		}
		data, err := os.ReadFile(filepath.Join(dir, name))
		got[name] = string(data)
		return err
	})
	if err != nil || !maps.Equal(got, want) {
		t.Errorf("the output directory has %q, %v; want %q", got, err, want)
	}
}
