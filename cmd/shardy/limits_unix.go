//go:build unix

package main

import (
	"os/signal"
	"syscall"
)

// ignoreFileSizeSignal ignores SIGXFSZ, so that reaching the file size limit behaves like a full
// disk: the write fails and the log stops cleanly, instead of the process being killed.
func ignoreFileSizeSignal() { signal.Ignore(syscall.SIGXFSZ) }
