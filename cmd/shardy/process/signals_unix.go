//go:build unix

package process

import "syscall"

// Suspend and Resume are the signals that pause a process and let it continue.
const (
	Suspend = syscall.SIGSTOP
	Resume  = syscall.SIGCONT
)
