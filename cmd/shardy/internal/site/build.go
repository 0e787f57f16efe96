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
	"time"

	"github.com/shardy-network/orchestrator/events/durable"
)

// Build puts an up-to-date shardy binary, built with the given go build flags, into dir and returns
// its path.
//
// Linking the binary takes longer than many tests, and the Go build cache does not keep linked
// binaries. Build therefore keeps one binary for each checkout and set of flags below the user's
// cache directory, where go build leaves it alone while it is up to date. A file lock makes
// concurrent test processes share one build. The caller gets its own hard link or copy. Because go
// build replaces its output file instead of overwriting it, a later build does not affect running
// tests.
func Build(dir string, flags ...string) (string, error) {
	binary := filepath.Join(dir, "shardy")
	cache, err := cacheDir(flags)
	if err != nil {
		// The cache only saves time, so build without it.
		return binary, goBuild(binary, flags)
	}
	lock, err := awaitLock(filepath.Join(cache, "lock"))
	if err != nil {
		return "", err
	}
	defer durable.Unlock(lock)
	cached := filepath.Join(cache, "shardy")
	if err := goBuild(cached, flags); err != nil {
		return "", err
	}
	if os.Link(cached, binary) == nil {
		return binary, nil
	}
	// Linking fails if dir is on another file system.
	data, err := os.ReadFile(cached)
	if err != nil {
		return "", err
	}
	return binary, os.WriteFile(binary, data, 0o700)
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

// goBuild builds the shardy command. It omits version control information, which would force a new
// link after every commit.
func goBuild(output string, flags []string) error {
	args := append([]string{"build", "-buildvcs=false", "-o", output}, flags...)
	args = append(args, "github.com/shardy-network/orchestrator/cmd/shardy")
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
