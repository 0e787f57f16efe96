//go:build unix

package sandbox

import (
	"os"
	"syscall"
)

// suspendProcess stops or continues a child. That fails only if the child has exited.
func suspendProcess(p *os.Process, suspended bool) {
	signal := syscall.SIGCONT
	if suspended {
		signal = syscall.SIGSTOP
	}
	_ = p.Signal(signal)
}
