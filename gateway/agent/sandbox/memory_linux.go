package sandbox

import (
	"math"

	"github.com/tetratelabs/wazero/experimental"
	"golang.org/x/sys/unix"
)

// memoryOnHeap reports whether wazero's linear memories are part of the Go heap.
const memoryOnHeap = false

// regionAllocator allocates linear memories with mmap. The kernel zeroes their pages on first use
// and reclaims them as soon as they are freed, and Go's garbage collector is not involved. One
// freed region is kept for the next instance.
type regionAllocator struct {
	spare []byte
}

func newAllocator() experimental.MemoryAllocator { return &regionAllocator{} }

// Allocate reserves size bytes of address space. If mmap fails, it returns an empty memory, and
// instantiation then fails.
func (r *regionAllocator) Allocate(_, size uint64) experimental.LinearMemory {
	if size == 0 {
		return &linearMemory{owner: r}
	}
	spare := r.spare
	r.spare = nil
	if uint64(len(spare)) == size {
		return &linearMemory{owner: r, region: spare}
	}
	if spare != nil {
		_ = unix.Munmap(spare) // The unused region would count towards the process's memory limit.
	}
	if size > math.MaxInt {
		return &linearMemory{owner: r}
	}
	region, err := unix.Mmap(-1, 0, int(size), unix.PROT_READ|unix.PROT_WRITE,
		unix.MAP_PRIVATE|unix.MAP_ANON|unix.MAP_NORESERVE)
	if err != nil {
		return &linearMemory{owner: r}
	}
	adviseHugePages(region)
	return &linearMemory{owner: r, region: region}
}

// adviseHugePages requests 2 MiB pages for a region that is large enough. Faulting in 4 KiB pages
// takes longer than many tasks do.
func adviseHugePages(region []byte) { _ = unix.Madvise(region, unix.MADV_HUGEPAGE) }

type linearMemory struct {
	owner  *regionAllocator
	region []byte
}

func (m *linearMemory) Reallocate(size uint64) []byte {
	if size > uint64(len(m.region)) {
		return nil
	}
	return m.region[:size]
}

func (m *linearMemory) Free() {
	region := m.region
	m.region = nil
	if region == nil {
		return
	}
	// Dropping the pages makes the region read as zeroes again.
	if m.owner.spare == nil && unix.Madvise(region, unix.MADV_DONTNEED) == nil {
		m.owner.spare = region
		return
	}
	_ = unix.Munmap(region)
}

// setWritable changes the protection of whole pages, and reports whether it could.
func setWritable(pages []byte, writable bool) bool {
	protection := unix.PROT_READ
	if writable {
		protection |= unix.PROT_WRITE
	}
	return unix.Mprotect(pages, protection) == nil
}
