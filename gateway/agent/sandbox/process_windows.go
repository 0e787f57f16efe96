package sandbox

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"unsafe"

	"golang.org/x/sys/windows"
)

// startupMemory is an upper bound of the memory that a child has committed before its first request.
const startupMemory = 128 * mebibyte

// prepare gives the child the priority class that is closest to its nice value. The child has no
// console, so that only the parent receives Ctrl+C.
func prepare(cmd *exec.Cmd, cfg Config) {
	flags := uint32(windows.DETACHED_PROCESS)
	switch {
	case cfg.Nice >= 15:
		flags |= windows.IDLE_PRIORITY_CLASS
	case cfg.Nice > 0:
		flags |= windows.BELOW_NORMAL_PRIORITY_CLASS
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{CreationFlags: flags}
}

// adopt puts a new child into a job object. The job limits its memory, forbids further processes,
// and kills it when the parent exits or calls release.
func adopt(child *os.Process, cfg Config) (release func(), err error) {
	job, err := windows.CreateJobObject(nil, nil)
	if err != nil {
		return nil, fmt.Errorf("create job object: %w", err)
	}
	release = func() { _ = windows.CloseHandle(job) }
	limits := windows.JOBOBJECT_EXTENDED_LIMIT_INFORMATION{
		BasicLimitInformation: windows.JOBOBJECT_BASIC_LIMIT_INFORMATION{
			LimitFlags: windows.JOB_OBJECT_LIMIT_PROCESS_MEMORY | windows.JOB_OBJECT_LIMIT_ACTIVE_PROCESS |
				windows.JOB_OBJECT_LIMIT_KILL_ON_JOB_CLOSE | windows.JOB_OBJECT_LIMIT_DIE_ON_UNHANDLED_EXCEPTION,
			ActiveProcessLimit: 1,
		},
		ProcessMemoryLimit: uintptr(min(cfg.MemoryLimit+startupMemory, uint64(^uintptr(0)))),
	}
	_, err = windows.SetInformationJobObject(job, windows.JobObjectExtendedLimitInformation, uintptr(unsafe.Pointer(&limits)), uint32(unsafe.Sizeof(limits)))
	if err == nil {
		held := child.WithHandle(func(process uintptr) { err = windows.AssignProcessToJobObject(job, windows.Handle(process)) })
		err = cmp.Or(held, err)
	}
	if err != nil {
		release()
		return nil, fmt.Errorf("limit the child with a job object: %w", err)
	}
	return release, nil
}

// restrict only reports the confinement, because the parent has applied it before it sent the
// configuration.
func restrict(childConfig) (Confinement, error) {
	return Confinement{Active: "job-object", Missing: "on Windows, access to files and the network is not restricted"}, nil
}
