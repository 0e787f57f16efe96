//go:build !linux && !windows

package sandbox

import (
	"os"
	"os/exec"
	"runtime"
	"syscall"
)

// Other systems have no parent-death signal and no portable resource limits. There the parent's
// timeouts are the only protection, and the child exits when its input is closed.

// prepare puts the child in its own process group, so that a shell's job control cannot continue it. The kernel also
// ends a suspended group whose parent has died.
func prepare(cmd *exec.Cmd, _ Config) { cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} }

// adopt lowers the child's priority, unless it has inherited a lower one.
func adopt(child *os.Process, cfg Config) (release func(), err error) {
	nice, err := syscall.Getpriority(syscall.PRIO_PROCESS, child.Pid)
	if err == nil && nice < cfg.Nice {
		err = syscall.Setpriority(syscall.PRIO_PROCESS, child.Pid, cfg.Nice)
	}
	return func() {}, os.NewSyscallError("setpriority", err)
}

func restrict(childConfig) (Confinement, error) {
	return Confinement{Missing: "on " + runtime.GOOS + ", memory and access to files and the network are not restricted"}, nil
}
