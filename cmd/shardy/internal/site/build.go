package site

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/events/durable"
)

// programs are the commands that [Build] builds.
var programs = []string{"shardy", "shardy-worker"}

// Build puts up-to-date binaries of shardy and shardy-worker, built with the given go build flags, into dir. It returns
// the path of shardy.
//
// Linking a binary takes longer than many tests, and the Go build cache does not keep linked
// binaries. Build therefore keeps them for each checkout and set of flags below the user's
// cache directory, where go build leaves them alone while they are up to date. A file lock makes
// concurrent test processes share one build. The caller gets its own hard links or copies. Because go
// build replaces its output file instead of overwriting it, a later build does not affect running
// tests.
func Build(dir string, flags ...string) (string, error) {
	binary := filepath.Join(dir, "shardy")
	cache, err := cacheDir(flags)
	if err != nil {
		// The cache only saves time, so build without it.
		return binary, goBuild(dir, flags)
	}
	lock, err := awaitLock(filepath.Join(cache, "lock"))
	if err != nil {
		return "", err
	}
	defer durable.Unlock(lock)
	if err := goBuild(cache, flags); err != nil {
		return "", err
	}
	for _, name := range programs {
		if err := linkOrCopy(filepath.Join(cache, name), filepath.Join(dir, name)); err != nil {
			return "", err
		}
	}
	return binary, nil
}

// BuildProgram compiles the Go program in the directory testdata/name for WASI, and returns the path of the result.
func BuildProgram(t *testing.T, name string) string {
	program := filepath.Join(t.TempDir(), name+".wasm")
	build := exec.Command("go", "build", "-o", program, "./testdata/"+name)
	build.Env = append(os.Environ(), "GOOS=wasip1", "GOARCH=wasm")
	if text, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, text)
	}
	return program
}

func linkOrCopy(from, to string) error {
	if os.Link(from, to) == nil {
		return nil
	}
	// Linking fails across file systems.
	data, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	return os.WriteFile(to, data, 0o700)
}

// cacheDir creates and returns the cache directory for this checkout and the given build flags.
func cacheDir(flags []string) (string, error) {
	base, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	key := sha256.Sum256(fmt.Appendf(nil, "%s %q", moduleRoot, flags))
	dir := filepath.Join(base, "shardy-e2e", fmt.Sprintf("%x", key[:8]))
	return dir, os.MkdirAll(dir, 0o700)
}

// awaitLock locks the named file, waiting for as long as another process holds the lock.
func awaitLock(name string) (*os.File, error) {
	for {
		lock, err := durable.Lock(name)
		if !errors.Is(err, durable.ErrLocked) {
			return lock, err
		}
		time.Sleep(50 * time.Millisecond)
	}
}

// goBuild builds the programs in dir. It omits version control information, which would force a new
// link after every commit.
func goBuild(dir string, flags []string) error {
	args := append([]string{"build", "-buildvcs=false", "-o", dir}, flags...)
	for _, name := range programs {
		args = append(args, "github.com/shardy-network/orchestrator/cmd/"+name)
	}
	if out, err := exec.Command("go", args...).CombinedOutput(); err != nil {
		return fmt.Errorf("building shardy: %w\n%s", err, out)
	}
	return nil
}

// moduleRoot is the directory of go.mod. It is found before any test changes the working directory.
var moduleRoot = func() string {
	dir, _ := os.Getwd()
	for ; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			break
		}
	}
	return dir
}()

// dependOnSources lists the product's directories. go test reuses a result until the test binary, or something that a
// running test has read, changes. It does not see what Build reads, and would otherwise report a pass for older code.
var dependOnSources = sync.OnceFunc(func() {
	for _, dir := range []string{"actors", "cmd", "events", "gateway", "mesh", "projections", "proto"} {
		_ = filepath.WalkDir(filepath.Join(moduleRoot, dir), func(string, fs.DirEntry, error) error { return nil })
	}
})
