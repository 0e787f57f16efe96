package sandbox

import (
	"bytes"
	"os"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
)

const (
	// maxResident is the most memory, in bytes, that a cleaner keeps for the next task. A task that
	// uses more runs long enough for its page faults not to matter.
	maxResident = 16 * mebibyte
	// trimInterval is the number of tasks after which a cleaner again releases the pages that the
	// last task left blank, so that one large task does not slow down all the small ones after it.
	trimInterval = 128
	// choiceLifetime is how long a choice of pages is reused. Asking the kernel for the resident pages costs as much as
	// a tiny task, while a task that faults in many new pages takes longer than this.
	choiceLifetime = time.Millisecond
)

var (
	pageSize  = os.Getpagesize()
	blankPage = make([]byte, pageSize)
)

// cleaner clears one linear memory between tasks. It overwrites the pages that are in use, which is
// much faster than faulting them in again, and returns all others to the kernel.
//
// Every page is treated in one of these two ways, so the choice affects only speed. In particular,
// a page that was swapped out is not resident, but still holds data.
type cleaner struct {
	keep   []byte    // for each page, 1 to overwrite it and 0 to release it
	chosen time.Time // when keep was set
	tasks  int
}

// clear removes everything that was written to a memory, which must be a private mapping. Each page
// then holds zeros or, if the engine mapped it from a file, its initial contents. If clear reports
// false, the memory may still hold data.
//
// The spared range, which consists of whole pages, stays as it is.
func (c *cleaner) clear(memory []byte, spared wasm.Range) bool {
	first := int(spared.Start) / pageSize
	end := int(spared.End) / pageSize
	if len(memory) == 0 || len(memory)%pageSize != 0 || !c.choosePages(memory, first, end) {
		return false
	}
	return clearPages(memory, c.keep[:first]) && clearPages(memory[spared.End:], c.keep[end:])
}

func clearPages(memory, keep []byte) bool {
	for len(keep) > 0 {
		n := bytes.IndexByte(keep, keep[0]^1)
		if n < 0 {
			n = len(keep)
		}
		if run := memory[:n*pageSize]; keep[0] == 1 {
			clear(run)
		} else if unix.Madvise(run, unix.MADV_DONTNEED) != nil {
			return false
		}
		keep, memory = keep[n:], memory[n*pageSize:]
	}
	return true
}

// choosePages sets c.keep. The pages from first to end do not count.
func (c *cleaner) choosePages(memory []byte, first, end int) bool {
	// A trim may release pages that every task touches, so the task after it chooses again too.
	if c.tasks%trimInterval > 1 && time.Since(c.chosen) < choiceLifetime {
		c.tasks++
		return true
	}
	c.chosen = time.Now()
	if c.keep == nil {
		c.keep = make([]byte, len(memory)/pageSize)
	}
	_, _, errno := unix.Syscall(unix.SYS_MINCORE, uintptr(unsafe.Pointer(&memory[0])), uintptr(len(memory)),
		uintptr(unsafe.Pointer(&c.keep[0])))
	if errno != 0 {
		return false
	}
	clear(c.keep[first:end])
	if bytes.Count(c.keep, []byte{1})*pageSize > maxResident {
		clear(c.keep)
		c.tasks = 0
		return true
	}
	// The first task is trimmed too, because it faults in huge pages, of which it may use little.
	if c.tasks%trimInterval == 0 {
		for i, keep := range c.keep {
			if keep == 1 && bytes.Equal(memory[i*pageSize:][:pageSize], blankPage) {
				c.keep[i] = 0
			}
		}
	}
	c.tasks++
	return true
}
