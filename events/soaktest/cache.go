package soaktest

import (
	"os"
	"path/filepath"
	"testing"
)

// CodeCache returns a directory for the compiled code of a test's sandboxes. All tests share it, and it outlives the
// run, so that a large module is compiled only once on a machine. The sandbox names each entry by the hash of its code,
// rejects the entries of another engine version, and limits the directory's size. In a soak run, every test gets an
// empty directory instead.
func CodeCache(t testing.TB) string {
	t.Helper()
	base, err := os.UserCacheDir()
	if err != nil || Enabled() {
		return t.TempDir()
	}
	dir := filepath.Join(base, "shardy", "test-code")
	if os.MkdirAll(dir, 0o700) != nil {
		return t.TempDir()
	}
	return dir
}
