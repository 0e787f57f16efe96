package settlement

import (
	"syscall"
	"time"
)

// threadTime returns the CPU time that the calling thread has used.
func threadTime() time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_THREAD, &u); err != nil {
		return 0 // Every kernel that Go supports has RUSAGE_THREAD.
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
