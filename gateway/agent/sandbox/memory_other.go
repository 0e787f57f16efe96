//go:build !linux

package sandbox

import (
	"github.com/tetratelabs/wazero/experimental"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
)

const memoryOnHeap = true

// newAllocator returns an allocator of linear memories on the Go heap.
func newAllocator() experimental.MemoryAllocator {
	return experimental.MemoryAllocatorFunc(func(_, limit uint64) experimental.LinearMemory {
		return &linearMemory{limit: limit}
	})
}

type linearMemory struct {
	limit uint64
	bytes []byte
}

func (m *linearMemory) Reallocate(size uint64) []byte {
	if size > m.limit {
		return nil
	}
	grown := make([]byte, size)
	copy(grown, m.bytes)
	m.bytes = grown
	return grown
}

func (m *linearMemory) Free() { m.bytes = nil }

func adviseHugePages([]byte) {}

// cleaner cannot tell here which pages a task has used, so every task gets a new instance.
type cleaner struct{}

func (cleaner) clear([]byte, wasm.Range) bool { return false }

func setWritable([]byte, bool) bool { return false }
