package sandbox

import (
	"os"

	"golang.org/x/sys/windows"
)

var (
	ntdll            = windows.NewLazySystemDLL("ntdll.dll")
	ntSuspendProcess = ntdll.NewProc("NtSuspendProcess")
	ntResumeProcess  = ntdll.NewProc("NtResumeProcess")
)

// suspendProcess stops or continues a child. That fails only if the child has exited. Windows counts suspensions, so
// the calls must alternate.
func suspendProcess(p *os.Process, suspended bool) {
	proc := ntResumeProcess
	if suspended {
		proc = ntSuspendProcess
	}
	_ = p.WithHandle(func(handle uintptr) { _, _, _ = proc.Call(handle) })
}
