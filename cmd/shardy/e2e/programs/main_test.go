package programs

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
)

func TestMain(m *testing.M) {
	sandbox.ServeChild()
	site.Main(m)
}

const cacheVariable = "PROGRAMS_CACHE"

func needTools(t testing.TB) {
	t.Helper()
	tools := soaktest.Programs("clang-19", "flang-new-19", "g++", "gfortran", "cmake", "automake")
	soaktest.NeedExtra(t, soaktest.Variable(cacheVariable), tools)
	site.Command(t, nil, "version") // This makes the cached result of the test depend on the binary's sources.
}

func command(t testing.TB, dir, input string, args ...string) *exec.Cmd {
	c := exec.CommandContext(t.Context(), args[0], args[1:]...)
	c.Dir = dir
	c.Stdin = strings.NewReader(input)
	return c
}

// output runs a command that must succeed, and returns its standard output.
func output(t testing.TB, dir, input string, args ...string) string {
	t.Helper()
	c := command(t, dir, input, args...)
	var messages bytes.Buffer
	c.Stderr = &messages
	out, err := c.Output()
	if err != nil {
		t.Fatalf("%v: %v\n%s\n%s", args, err, site.Tail(string(out), 1000), site.Tail(messages.String(), 3000))
	}
	return string(out)
}

func writeFiles(t testing.TB, files map[string]string) (dir string) {
	t.Helper()
	dir = t.TempDir()
	for name, content := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func readFile(t testing.TB, path ...string) string {
	t.Helper()
	content, err := os.ReadFile(filepath.Join(path...))
	if err != nil {
		t.Fatal(err)
	}
	return string(content)
}

func checkEqual(t testing.TB, job, native string) {
	t.Helper()
	if native == "" {
		t.Fatal("the native program has no result to compare")
	}
	if job == native {
		return
	}
	at := 0
	for at < min(len(job), len(native)) && job[at] == native[at] {
		at++
	}
	from := max(0, at-60)
	t.Errorf("the results differ at byte %d of %d:\njob:    %.200q\nnative: %.200q",
		at, len(native), job[from:], native[from:])
}
