package soaktest

import (
	"fmt"
	"os"
	"os/exec"
	"testing"
)

// toolsVariable says which tools the caller has installed for the tests:
//
//   - If it is unset, a test runs if its tools happen to be there, and is skipped otherwise.
//   - "basic" promises the tools of [Need]. The tests that call [NeedExtra] are skipped, so that
//     the duration of a run does not depend on what else the machine has.
//   - "all" promises the tools of both.
//
// A test fails if a promised tool is missing.
const toolsVariable = "TEST_TOOLS"

// Need ends the test if one of the errors, from [Programs] or [Variable], is not nil. It is for the
// basic tools: bash, curl, OpenSSL, Python, Node and the C compilers.
func Need(t testing.TB, missing ...error) {
	t.Helper()
	promised := os.Getenv(toolsVariable)
	if promised != "" && promised != "basic" && promised != "all" {
		t.Fatalf("%s is %q: want basic or all", toolsVariable, promised)
	}
	for _, err := range missing {
		switch {
		case err == nil:
		case promised == "":
			t.Skip(err)
		default:
			t.Fatalf("%s is %s, but %v", toolsVariable, promised, err)
		}
	}
}

// NeedExtra is like [Need], for any other tool.
func NeedExtra(t testing.TB, missing ...error) {
	t.Helper()
	if os.Getenv(toolsVariable) == "basic" {
		t.Skipf("this test needs more than the basic tools, and %s is basic", toolsVariable)
	}
	Need(t, missing...)
}

// NeedDownloads skips a test that downloads its own tools, unless all tools were asked for.
func NeedDownloads(t testing.TB) {
	t.Helper()
	if os.Getenv(toolsVariable) != "all" {
		t.Skipf("this test downloads packages; set %s=all to include it", toolsVariable)
	}
}

// Programs returns an error if one of the programs is not installed.
func Programs(names ...string) error {
	for _, name := range names {
		if _, err := exec.LookPath(name); err != nil {
			return fmt.Errorf("%s is not installed", name)
		}
	}
	return nil
}

// Variable returns an error if the environment variable that names a tool is not set.
func Variable(name string) error {
	if os.Getenv(name) == "" {
		return fmt.Errorf("%s is not set; see docs/development.md", name)
	}
	return nil
}

// WASICompiler returns an error unless C programs can be compiled for WASI.
func WASICompiler() error {
	if _, err := os.Stat("/usr/lib/wasm32-wasi/libc.a"); err != nil {
		return fmt.Errorf("wasi-libc is not installed: %w", err)
	}
	return Programs("clang-19", "wasm-ld-19")
}
