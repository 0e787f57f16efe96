//go:build unix

package workercmd

import (
	"os"
	"os/signal"

	"golang.org/x/sys/unix"
)

// notifyStop delivers Ctrl+Z to c. It does not if the process group leads its session, as in a container, because no
// shell could then continue the process. The kernel ignores the key in that case.
func notifyStop(c chan<- os.Signal) {
	session, _ := unix.Getsid(0)
	group, _ := unix.Getpgid(0)
	if session != group {
		signal.Notify(c, unix.SIGTSTP)
	}
}

// stopProcess suspends this process, and returns when it has been continued.
func stopProcess() {
	continued := make(chan os.Signal, 1)
	signal.Notify(continued, unix.SIGCONT)
	defer signal.Stop(continued)
	// The first process of a container cannot stop itself.
	if os.Getpid() != 1 && unix.Kill(os.Getpid(), unix.SIGSTOP) == nil {
		<-continued
	}
}

func inForeground(terminal *os.File) bool {
	foreground, err := unix.IoctlGetInt(int(terminal.Fd()), unix.TIOCGPGRP)
	group, _ := unix.Getpgid(0)
	return err == nil && foreground == group
}
