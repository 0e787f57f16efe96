package sandbox

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shardy-network/orchestrator/gateway/agent/sandbox/internal/confine"
)

// prepare makes the kernel kill the child when its parent dies. It also puts the child in its
// own process group, so that only the parent receives an interrupt from the terminal.
//
// Linux compares nice values only within a session (see "autogroup" in sched(7)), so a Background child gets its own
// session, whose priority is then lowered.
//
// The child does not inherit a service's ambient capabilities. They belong to a thread, so prepare MUST run on the
// thread that starts the child. That thread keeps its effective capabilities.
func prepare(cmd *exec.Cmd, cfg Config) {
	_ = unix.Prctl(unix.PR_CAP_AMBIENT, unix.PR_CAP_AMBIENT_CLEAR_ALL, 0, 0, 0) // A kernel without this call has none.
	session := cfg.Background && cfg.Nice > 0 && canReniceSessions()
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: !session, Setsid: session}
	if self, _ := Self(); cmd.Path == self {
		cmd.Args[0] = processName
	}
}

// processName is a child's name in process lists. Linux keeps 15 bytes of it.
const processName = "shardy-sandbox"

// canReniceSessions reports whether reniceSession can work. If not, a session of its own would raise a child's weight.
var canReniceSessions = sync.OnceValue(func() bool {
	f, err := os.OpenFile("/proc/self/autogroup", os.O_WRONLY, 0)
	return err == nil && f.Close() == nil
})

// reniceSession sets the nice value of a Background child's session. It reports whether the call must be repeated.
func reniceSession(pid, nice int) (again bool) {
	if !canReniceSessions() {
		return false
	}
	file := fmt.Sprintf("/proc/%d/autogroup", pid)
	value := strconv.Itoa(nice)
	// The kernel limits the rate of writes, even if they change nothing.
	if now, _ := os.ReadFile(file); strings.HasSuffix(string(now), " nice "+value+"\n") {
		return false
	}
	return errors.Is(os.WriteFile(file, []byte(value), 0), unix.EAGAIN)
}

// adopt does nothing, because the child restricts itself.
func adopt(*os.Process, Config) (release func(), err error) { return func() {}, nil }

// restrict limits and confines the calling process. It cannot be undone. A mechanism that the kernel
// lacks is not an error, because the parent decides whether it is required.
func restrict(cfg childConfig) (Confinement, error) {
	if err := errors.Join(confine.CloseInherited(), limitResources(cfg)); err != nil {
		return Confinement{}, err
	}
	_ = os.WriteFile("/proc/self/comm", []byte(processName), 0) // The name is only for display.
	watchCPU()
	var active, missing []string
	note := func(name string, err error) {
		if err != nil {
			missing = append(missing, name+": "+err.Error())
		} else {
			active = append(active, name)
		}
	}
	note("landlock", confine.Landlock())
	note("seccomp", confine.Seccomp())
	return Confinement{Active: strings.Join(active, ","), Missing: strings.Join(missing, "; ")}, nil
}

func limitResources(cfg childConfig) error {
	resource, held, err := memoryInUse(cfg.engine, "self")
	if err != nil {
		return err
	}
	limits := []struct {
		name     string
		resource int
		value    uint64
	}{
		{name: "memory", resource: resource, value: held + cfg.memoryLimit},
		{name: "core dumps", resource: unix.RLIMIT_CORE, value: 0},
		{name: "open files", resource: unix.RLIMIT_NOFILE, value: 256},
	}
	for _, l := range limits {
		if err := unix.Setrlimit(l.resource, &unix.Rlimit{Cur: l.value, Max: l.value}); err != nil {
			return fmt.Errorf("limit %s: %w", l.name, err)
		}
	}
	return renice(int(cfg.nice))
}

// renice lowers the priority of every thread. On Linux the priority belongs to a thread, not to the
// process, and new threads inherit it. A thread whose priority is already lower keeps it, because raising it needs a
// privilege.
func renice(nice int) error {
	threads, err := os.ReadDir("/proc/self/task")
	if err != nil {
		return fmt.Errorf("list threads: %w", err)
	}
	for _, t := range threads {
		id, err := strconv.Atoi(t.Name())
		if err != nil {
			continue
		}
		priority, err := unix.Getpriority(unix.PRIO_PROCESS, id) // The system call returns 20 minus the nice value.
		if err == nil && 20-priority < nice {
			err = unix.Setpriority(unix.PRIO_PROCESS, id, nice)
		}
		if err != nil && !errors.Is(err, unix.ESRCH) {
			return fmt.Errorf("lower priority: %w", err)
		}
	}
	return nil
}

// memoryInUse returns the rlimit resource that limits a child's memory, and the bytes that a
// process currently uses of it. For wazero the resource is address space, most of which the Go
// runtime reserves but never touches. Other engines reserve at least 4 GiB for every instance,
// whatever its size, so for them only writable memory counts.
func memoryInUse(engine, process string) (resource int, held uint64, err error) {
	resource, field := unix.RLIMIT_AS, 0
	if engine != Wazero {
		resource, field = unix.RLIMIT_DATA, 5
	}
	b, err := os.ReadFile("/proc/" + process + "/statm")
	if err != nil {
		return 0, 0, fmt.Errorf("read size of process: %w", err)
	}
	pages, err := strconv.ParseUint(strings.Fields(string(b) + " 0 0 0 0 0 0")[field], 10, 64)
	if err != nil {
		return 0, 0, fmt.Errorf("read size of process: %w", err)
	}
	return resource, pages * uint64(os.Getpagesize()), nil
}

// watchCPU exits the process when it exceeds the CPU time that limitCPU last granted. This is the
// last resort when the parent is itself stopped and cannot kill the child.
func watchCPU() {
	spent := make(chan os.Signal, 1)
	signal.Notify(spent, unix.SIGXCPU)
	go func() {
		<-spent
		os.Exit(exitCPU)
	}()
}

// limitCPU allows the process to use the given number of seconds of CPU time from now on.
func limitCPU(seconds uint64) error {
	var used unix.Rusage
	if err := unix.Getrusage(unix.RUSAGE_SELF, &used); err != nil {
		return fmt.Errorf("read CPU time: %w", err)
	}
	var limit unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_CPU, &limit); err != nil {
		return fmt.Errorf("read CPU time limit: %w", err)
	}
	limit.Cur = uint64(used.Utime.Sec+used.Stime.Sec) + 1 + seconds
	limit.Cur = min(limit.Cur, limit.Max)
	if err := unix.Setrlimit(unix.RLIMIT_CPU, &limit); err != nil {
		return fmt.Errorf("set CPU time limit: %w", err)
	}
	return nil
}

// hasCPUClock reports whether this system tells a process the CPU time of a running child. Some emulations of
// Linux do not.
var hasCPUClock = unix.ClockGettime(cpuClock(os.Getpid()), new(unix.Timespec)) == nil

// cpuClock returns the ID of a process's CPU clock, as clock_getcpuclockid(3) does.
func cpuClock(pid int) int32 { return int32(^pid<<3 | 2) }

// processCPUTime returns the CPU time of a process, or 0 if it does not exist.
func processCPUTime(pid int) time.Duration {
	var used unix.Timespec
	if unix.ClockGettime(cpuClock(pid), &used) != nil {
		return 0
	}
	return time.Duration(used.Nano())
}
