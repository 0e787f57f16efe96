package sandbox

import (
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// tieToParent makes the kernel kill the child when its parent dies, and keeps it out of the terminal's
// process group: an interrupt is the parent's business.
func tieToParent(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true}
}

// confine applies the limits of the child to its own process. It cannot be undone.
func confine(cfg childConfig) error {
	resource, held, err := memoryInUse(cfg.engine, "self")
	if err != nil {
		return err
	}
	limits := []struct {
		name     string
		resource int
		value    uint64
	}{
		{"memory", resource, held + cfg.memoryLimit},
		{"core dumps", unix.RLIMIT_CORE, 0},
		{"open files", unix.RLIMIT_NOFILE, 256},
	}
	for _, l := range limits {
		if err := unix.Setrlimit(l.resource, &unix.Rlimit{Cur: l.value, Max: l.value}); err != nil {
			return fmt.Errorf("limit %s: %w", l.name, err)
		}
	}
	return renice(int(cfg.nice))
}

// renice lowers the priority of every thread: on Linux a priority belongs to a thread, not to the process, and
// threads to come inherit it.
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
		if err := unix.Setpriority(unix.PRIO_PROCESS, id, nice); err != nil {
			return fmt.Errorf("lower priority: %w", err)
		}
	}
	return nil
}

// memoryHeld tells by what the memory of a child is limited, and how much of that a process has. It is address space, most of
// it reserved by Go's runtime and never touched. Other engines than wazero reserve 4 GiB and more for every instance, whatever its
// size: there only what can be written to counts.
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

// watchCPU ends the process when it uses more processor time than the last call of limitCPU granted: the last
// resort when the parent itself is stopped and cannot kill.
func watchCPU() {
	spent := make(chan os.Signal, 1)
	signal.Notify(spent, unix.SIGXCPU)
	go func() {
		<-spent
		os.Exit(exitCPU)
	}()
}

// limitCPU grants the process some more seconds of processor time.
func limitCPU(seconds uint64) error {
	var used unix.Rusage
	if err := unix.Getrusage(unix.RUSAGE_SELF, &used); err != nil {
		return fmt.Errorf("read processor time: %w", err)
	}
	var limit unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_CPU, &limit); err != nil {
		return fmt.Errorf("read processor limit: %w", err)
	}
	limit.Cur = uint64(used.Utime.Sec+used.Stime.Sec) + 1 + seconds
	limit.Cur = min(limit.Cur, limit.Max)
	if err := unix.Setrlimit(unix.RLIMIT_CPU, &limit); err != nil {
		return fmt.Errorf("limit processor time: %w", err)
	}
	return nil
}
