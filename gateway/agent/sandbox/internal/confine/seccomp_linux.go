package confine

import (
	"fmt"
	"os"
	"runtime"
	"unsafe"

	seccomp "github.com/elastic/go-seccomp-bpf"
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"
)

// allowed lists the system calls that are harmless with any arguments. They are those of the Go
// runtime, the race detector, the threads and allocators of glibc and musl, and the engines.
var allowed = []string{
	// Open descriptors. The Go runtime reads its cgroup's CPU limit with pread64.
	"read", "write", "readv", "writev", "pread64", "close", "fstat",
	"epoll_create1", "epoll_ctl", "epoll_pwait", "epoll_pwait2", "eventfd2",
	// Memory.
	"munmap", "mremap", "mprotect", "mincore", "brk", "membarrier",
	// Threads.
	"futex", "sched_yield", "sched_getaffinity", "getcpu", "set_robust_list", "rseq", "getpid", "gettid", "exit",
	"exit_group",
	// Signals.
	"rt_sigaction", "rt_sigprocmask", "rt_sigreturn", "sigaltstack", "restart_syscall",
	// Time, resource usage and random numbers.
	"clock_gettime", "clock_getres", "gettimeofday", "nanosleep", "clock_nanosleep", "getrusage", "getrlimit", "getrandom",
}

// restricted returns the system calls that are allowed only if their arguments meet all of the
// conditions of one entry.
func restricted(pid int) []seccomp.NameWithConditions {
	arg := func(n uint32, op seccomp.Operation, value int) seccomp.Condition {
		return seccomp.Condition{Argument: n, Operation: op, Value: uint64(value)}
	}
	call := func(name string, all ...seccomp.Condition) seccomp.NameWithConditions {
		return seccomp.NameWithConditions{Name: name, Conditions: all}
	}
	const namespaces = unix.CLONE_NEWNS | unix.CLONE_NEWCGROUP | unix.CLONE_NEWUTS | unix.CLONE_NEWIPC |
		unix.CLONE_NEWUSER | unix.CLONE_NEWPID | unix.CLONE_NEWNET
	return []seccomp.NameWithConditions{
		// Threads, but no processes. A filter cannot read the flags of clone3, so libc must fall back to clone.
		call("clone", arg(0, seccomp.BitsSet, unix.CLONE_THREAD), arg(0, seccomp.BitsNotSet, namespaces)),
		// RLIMIT_DATA counts neither shared mappings nor stacks.
		call("mmap", arg(3, seccomp.BitsNotSet, unix.MAP_SHARED|unix.MAP_GROWSDOWN)),
		call("tgkill", arg(0, seccomp.Equal, pid)),
		call("kill", arg(0, seccomp.Equal, pid)),
		// With MADV_HWPOISON and MADV_SOFT_OFFLINE, root could take the machine's memory out of service.
		call("madvise", arg(2, seccomp.LessThan, unix.MADV_HWPOISON)),
		call("madvise", arg(2, seccomp.Equal, madvGuardInstall)),
		// The process may read its own limits, and set that of its CPU time.
		call("prlimit64", arg(0, seccomp.Equal, 0), arg(2, seccomp.Equal, 0)),
		call("prlimit64", arg(0, seccomp.Equal, 0), arg(1, seccomp.Equal, unix.RLIMIT_CPU)),
		// Names for threads and mappings. Another option would cancel the parent-death signal.
		call("prctl", arg(0, seccomp.Equal, unix.PR_SET_NAME)),
		call("prctl", arg(0, seccomp.Equal, unix.PR_SET_VMA)),
	}
}

// madvGuardInstall is MADV_GUARD_INSTALL, with which glibc 2.42 protects the stack of a new thread.
const madvGuardInstall = 102

// filter returns the BPF program for the process with the given ID.
func filter(pid int) ([]bpf.RawInstruction, error) {
	groups := []seccomp.SyscallGroup{{Action: seccomp.ActionAllow, Names: allowed}}
	for _, call := range restricted(pid) {
		groups = append(groups, seccomp.SyscallGroup{
			Action:             seccomp.ActionAllow,
			NamesWithCondtions: []seccomp.NameWithConditions{call},
		})
	}
	// Each group becomes a program of its own, which loads the system call's number again. Within one
	// program, the library would take the argument of a failed condition for that number.
	var program []bpf.Instruction
	for _, group := range groups {
		policy := seccomp.Policy{DefaultAction: seccomp.ActionErrno, Syscalls: []seccomp.SyscallGroup{group}}
		part, err := policy.Assemble()
		if err != nil {
			return nil, err
		}
		program = append(program, part[:len(part)-1]...) // Without its default action, it continues with the next one.
	}
	return bpf.Assemble(append(program, bpf.RetConstant{Val: unix.SECCOMP_RET_ERRNO | uint32(unix.ENOSYS)}))
}

// Seccomp makes every system call fail that a process does not need to compute and to use its open
// descriptors. The error is ENOSYS, so that a newer runtime or libc falls back to an older call.
func Seccomp() error {
	if runtime.GOARCH != "amd64" && runtime.GOARCH != "arm64" {
		return fmt.Errorf("there is no filter for %s", runtime.GOARCH)
	}
	program, err := filter(os.Getpid())
	if err != nil {
		return fmt.Errorf("assemble filter: %w", err)
	}
	code := make([]unix.SockFilter, len(program))
	for i, in := range program {
		code[i] = unix.SockFilter{Code: in.Op, Jt: in.Jt, Jf: in.Jf, K: in.K}
	}
	runtime.LockOSThread() // The thread that installs the filter must be the one with no_new_privs.
	defer runtime.UnlockOSThread()
	if err := seccomp.SetNoNewPrivs(); err != nil {
		return fmt.Errorf("set no_new_privs: %w", err)
	}
	install := func(flags uintptr) (thread uintptr, errno unix.Errno) {
		thread, _, errno = unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, unix.SECCOMP_FILTER_FLAG_TSYNC|flags,
			uintptr(unsafe.Pointer(&unix.SockFprog{Len: uint16(len(code)), Filter: &code[0]})))
		return thread, errno
	}
	// Before Linux 5.16, a filter without this flag also disables speculative store bypass, which slows
	// down all computation. The flag exists from 4.17.
	thread, errno := install(unix.SECCOMP_FILTER_FLAG_SPEC_ALLOW)
	if errno == unix.EINVAL {
		thread, errno = install(0)
	}
	switch {
	case errno != 0:
		return fmt.Errorf("%w (it needs a kernel with CONFIG_SECCOMP_FILTER, and a container must allow it)", errno)
	case thread != 0:
		return fmt.Errorf("thread %d has a different filter", thread)
	}
	return nil
}
