//go:build !linux

package sandbox

import "github.com/tetratelabs/wazero/experimental"

// newAllocator returns nil, so that wazero allocates linear memories on the Go heap.
func newAllocator() experimental.MemoryAllocator { return nil }

func adviseHugePages([]byte) {}

// cleaner cannot tell here which pages a task has used, so every task gets a new instance.
type cleaner struct{}

func (cleaner) clear([]byte) bool { return false }
