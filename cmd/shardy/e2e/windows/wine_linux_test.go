package windows

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

const module = "github.com/shardy-network/orchestrator/"

func TestMain(m *testing.M) { site.Main(m) }

// mustRun runs a program with additional environment variables, and returns its output.
func mustRun(t *testing.T, env []string, name string, args ...string) string {
	t.Helper()
	// Wine's server inherits the output and outlives the program, so a pipe would not end.
	output, err := os.CreateTemp(t.TempDir(), "output")
	if err != nil {
		t.Fatal(err)
	}
	defer output.Close()
	c := exec.CommandContext(t.Context(), name, args...)
	c.Env, c.Stdout, c.Stderr = append(os.Environ(), env...), output, output
	failure := c.Run()
	text, err := os.ReadFile(output.Name())
	if err = errors.Join(failure, err); err != nil {
		t.Fatalf("%s %s: %v\n%s", name, strings.Join(args, " "), err, text)
	}
	return string(text)
}

// startWine creates a Wine installation that the test's processes use, and stops all of its
// processes when the test ends.
func startWine(t *testing.T) {
	soaktest.SkipShort(t)
	if runtime.GOARCH != "amd64" {
		t.Skip("the binary for Windows is built for amd64")
	}
	soaktest.NeedExtra(t, soaktest.Programs("wine", "wineserver"))
	prefix := t.TempDir()
	t.Setenv("WINEPREFIX", prefix)
	t.Setenv("WINEDEBUG", "-all")
	t.Setenv("WINEDLLOVERRIDES", "mscoree,mshtml,winemenubuilder.exe=") // Download nothing, and leave the desktop's menus alone.
	t.Setenv("DISPLAY", "")
	t.Setenv("XDG_CONFIG_HOME", "")
	t.Setenv("LC_ALL", "C.UTF-8") // Wine converts file names with the locale's character set.
	mustRun(t, nil, "wineserver", "--persistent=600")
	t.Cleanup(func() {
		_ = exec.Command("wineserver", "--kill").Run() // It affects only this prefix.
		_ = exec.Command("wineserver", "--wait").Run()
	})
	mustRun(t, nil, "wine", "wineboot", "--init")
	dll := filepath.Join(prefix, "drive_c", "windows", "system32", "bcryptprimitives.dll")
	if _, err := os.Stat(dll); err != nil {
		buildPRNG(t, dll)
	}
}

// buildPRNG builds testdata/prng.c.
func buildPRNG(t *testing.T, dll string) {
	soaktest.NeedExtra(t, soaktest.Programs("clang-19", "lld-link-19"))
	base := filepath.Join(t.TempDir(), "prng")
	if err := os.WriteFile(base+".def", []byte("LIBRARY advapi32.dll\nEXPORTS\nSystemFunction036\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	mustRun(t, nil, "clang-19", "--target=x86_64-pc-windows-msvc", "-c", "-o", base+".obj", filepath.Join("testdata", "prng.c"))
	mustRun(t, nil, "lld-link-19", "-machine:x64", "-def:"+base+".def", "-out:"+base+".lib")
	mustRun(t, nil, "lld-link-19", "-dll", "-noentry", "-nodefaultlib", "-out:"+dll, base+".obj", base+".lib")
}

var forWindows = []string{"GOOS=windows", "CGO_ENABLED=0"}

// buildBinary returns the path of the binary for Windows. It is the value of E2E_WINDOWS_BINARY if
// that is set.
func buildBinary(t *testing.T) string {
	if exe := os.Getenv("E2E_WINDOWS_BINARY"); exe != "" {
		return exe
	}
	exe := filepath.Join(t.TempDir(), "shardy.exe")
	mustRun(t, forWindows, "go", "build", "-buildvcs=false", "-o", exe, module+"cmd/shardy")
	return exe
}

// windowsPath returns the name that a path has under Wine.
func windowsPath(path string) string { return "Z:" + strings.ReplaceAll(path, "/", `\`) }
