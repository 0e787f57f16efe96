//go:build !unix

package process

import "syscall"

// Suspend and Resume cannot be delivered on this system.
const (
	Suspend = syscall.Signal(-1)
	Resume  = syscall.Signal(-2)
)
