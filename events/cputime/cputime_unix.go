//go:build unix

package cputime

import (
	"syscall"
	"time"
)

// Used returns the user and system CPU time that this process has used, or 0 if it is unknown.
func Used() time.Duration {
	var u syscall.Rusage
	if syscall.Getrusage(syscall.RUSAGE_SELF, &u) != nil {
		return 0
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
