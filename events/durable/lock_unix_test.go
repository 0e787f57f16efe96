//go:build unix

package durable

import (
	"path/filepath"
	"syscall"
	"testing"
)

func TestUnlockReleasesALockWhoseDescriptorWasCopied(t *testing.T) {
	name := filepath.Join(t.TempDir(), "lock")
	for range 2 {
		f, err := Lock(name)
		if err != nil {
			t.Fatal(err)
		}
		inherited, err := syscall.Dup(int(f.Fd())) // as in a child between fork and exec
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = syscall.Close(inherited) })
		if err := Unlock(f); err != nil {
			t.Fatal(err)
		}
	}
}
