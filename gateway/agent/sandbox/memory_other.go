//go:build !linux

package sandbox

import "github.com/tetratelabs/wazero/experimental"

// newAllocator returns nil, so that wazero allocates linear memories on the Go heap.
func newAllocator() experimental.MemoryAllocator { return nil }

func adviseHugePages([]byte) {}
