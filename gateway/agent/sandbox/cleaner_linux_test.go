package sandbox

import (
	"bytes"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
)

func TestCleanerKeepsOnlyPagesInUse(t *testing.T) {
	memory, err := unix.Mmap(-1, 0, 2*maxResident, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = unix.Munmap(memory) }()
	_ = unix.Madvise(memory, unix.MADV_NOHUGEPAGE) // fails if the kernel has no huge pages
	var c cleaner
	task := func(size int) (kept int) {
		t.Helper()
		for at := 0; at < size; at += pageSize {
			if memory[at] != 0 {
				t.Fatalf("address %d was not cleared", at)
			}
			memory[at] = 1
		}
		if !c.clear(memory, wasm.Range{}) {
			t.Fatal("the cleaner failed")
		}
		return bytes.Count(c.keep, []byte{1}) * pageSize
	}
	if kept := task(len(memory)); kept != 0 {
		t.Errorf("kept %d bytes after a task that used more than the limit", kept)
	}
	if kept := task(mebibyte); kept != mebibyte {
		t.Errorf("kept %d bytes after a task that used 1 MiB", kept)
	}
	for range trimInterval - 1 {
		task(pageSize)
	}
	if kept := task(pageSize); kept != pageSize {
		t.Errorf("kept %d bytes after many tasks that used one page", kept)
	}
	task(len(memory))
}
