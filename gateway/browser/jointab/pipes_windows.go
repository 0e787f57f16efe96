package jointab

import (
	"fmt"
	"os"
	"os/exec"
	"syscall"
)

// passPipes gives Chromium its ends of the pipes. The handles that os.Pipe returns are inheritable.
func passPipes(process *exec.Cmd, input, output *os.File) {
	handles := []syscall.Handle{syscall.Handle(input.Fd()), syscall.Handle(output.Fd())}
	process.SysProcAttr = &syscall.SysProcAttr{AdditionalInheritedHandles: handles}
	process.Args = append(process.Args, fmt.Sprintf("--remote-debugging-io-pipes=%d,%d", handles[0], handles[1]))
}
