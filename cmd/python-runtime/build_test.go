//go:build linux

package runtime_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func TestBuildNamesAllMissingToolsAtOnce(t *testing.T) {
	home := t.TempDir()
	for _, name := range []string{"dirname", "realpath"} {
		if err := os.Symlink(must(exec.LookPath(name)), filepath.Join(home, name)); err != nil {
			t.Fatal(err)
		}
	}
	build := exec.CommandContext(t.Context(), "bash", "build.sh")
	build.Env = []string{"HOME=" + home, "PATH=" + home}
	output, err := build.CombinedOutput()
	for _, want := range []string{"apt-get install clang-19", "ninja-build", "micromamba"} {
		if err == nil || !strings.Contains(string(output), want) {
			t.Errorf("the output lacks %q (error: %v):\n%s", want, err, output)
		}
	}
}
