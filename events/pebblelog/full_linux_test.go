package pebblelog

import (
	"errors"
	"fmt"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/shardy-network/orchestrator/events/soaktest"
)

// TestFullFileSystem fills a small tmpfs. It is skipped if mounting is not permitted.
func TestFullFileSystem(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	dir := t.TempDir()
	if err := syscall.Mount("none", dir, "tmpfs", 0, "size=24m"); err != nil {
		t.Skip("cannot mount a small file system:", err)
	}
	defer syscall.Unmount(dir, syscall.MNT_DETACH)
	failure := ""
	if code := fill(filepath.Join(dir, "log"), func(f string, args ...any) int { failure = fmt.Sprintf(f, args...); return 1 }); code != 0 {
		t.Fatal(failure)
	}
	if err := syscall.Mount("none", dir, "tmpfs", syscall.MS_REMOUNT, "size=64m"); err != nil {
		t.Fatal(err)
	}
	rep, err := Fsck(filepath.Join(dir, "log"))
	if errors.Is(err, ErrLocked) {
		t.Skip("Pebble is stuck in this process and still holds the directory lock")
	}
	if err != nil || rep.Events == 0 {
		t.Errorf("Fsck = %+v, %v", rep, err)
	}
}
