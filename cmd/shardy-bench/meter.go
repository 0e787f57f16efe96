package main

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/shardy-network/orchestrator/events/cputime"
)

// ticksPerSecond is USER_HZ, the unit of CPU times in /proc. It is 100 on every Linux platform that
// Go supports.
const ticksPerSecond = 100

// process holds the fields of /proc/PID/stat that the meter uses.
type process struct {
	parent int
	cpu    float64 // user and system time in seconds, including reaped children
}

var errStat = errors.New("malformed process status")

// parseStat parses the contents of /proc/PID/stat. The command name may contain any character, so
// parsing starts after the last closing parenthesis.
func parseStat(text string) (process, error) {
	end := strings.LastIndexByte(text, ')')
	if end < 0 {
		return process{}, errStat
	}
	f := strings.Fields(text[end+1:])
	const state, utime = 0, 11 // field indexes after the name: state, parent, ..., utime, stime, cutime, cstime
	if len(f) < utime+4 {
		return process{}, errStat
	}
	var p process
	var err error
	if p.parent, err = strconv.Atoi(f[state+1]); err != nil {
		return process{}, errStat
	}
	for _, s := range f[utime : utime+4] {
		ticks, err := strconv.ParseFloat(s, 64)
		if err != nil {
			return process{}, errStat
		}
		p.cpu += ticks / ticksPerSecond
	}
	return p, nil
}

// forest is a snapshot of the machine's process tree.
type forest struct {
	procs    map[int]process
	children map[int][]int
}

func readForest() forest {
	f := forest{procs: make(map[int]process), children: make(map[int][]int)}
	entries, err := os.ReadDir("/proc")
	if err != nil {
		return f
	}
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil {
			continue
		}
		text, err := os.ReadFile(filepath.Join("/proc", e.Name(), "stat"))
		if err != nil {
			continue // The process has exited.
		}
		if p, err := parseStat(string(text)); err == nil {
			f.procs[pid] = p
			f.children[p.parent] = append(f.children[p.parent], pid)
		}
	}
	return f
}

// tree lists a process and its descendants.
func (f forest) tree(root int) []int {
	pids := []int{root}
	for _, child := range f.children[root] {
		pids = append(pids, f.tree(child)...)
	}
	return pids
}

// usage is the cumulative resource use of a group of processes.
type usage struct {
	cpu     float64 // in seconds
	written float64 // bytes written to storage
}

// meter measures the CPU, memory and disk use of groups of processes. The group named clientGroup
// is the measuring process itself, without its children.
type meter struct {
	groups map[string][]int // root pids by group name
	dirs   []string         // data directories
}

const clientGroup = "client"

func (m *meter) usage() map[string]usage {
	f := readForest()
	out := make(map[string]usage, len(m.groups)+1)
	for group, roots := range m.groups {
		var u usage
		for _, root := range roots {
			for _, pid := range f.tree(root) {
				u.cpu += f.procs[pid].cpu
				u.written += procField(pid, "io", "write_bytes:")
			}
		}
		out[group] = u
	}
	out[clientGroup] = usage{cpu: cputime.Used().Seconds()}
	return out
}

// memory returns each group's sum of a field of /proc/PID/FILE, converted from KiB to MiB.
func (m *meter) memory(file, field string) map[string]float64 {
	f := readForest()
	out := map[string]float64{clientGroup: round(procField(os.Getpid(), file, field)/1024, 1)}
	for group, roots := range m.groups {
		var kib float64
		for _, root := range roots {
			for _, pid := range f.tree(root) {
				kib += procField(pid, file, field)
			}
		}
		out[group] = round(kib/1024, 1)
	}
	return out
}

// pss returns the proportional set size of each group, in MiB.
func (m *meter) pss() map[string]float64 { return m.memory("smaps_rollup", "Pss:") }

// rss returns the resident set size of each group, in MiB. Shared pages are counted once per
// process.
func (m *meter) rss() map[string]float64 { return m.memory("status", "VmRSS:") }

// procField returns the first number on the line of /proc/PID/FILE that starts with field, or 0 if
// there is none.
func procField(pid int, file, field string) float64 {
	text, err := os.ReadFile(filepath.Join("/proc", strconv.Itoa(pid), file))
	if err != nil {
		return 0
	}
	return fieldOf(string(text), field)
}

func fieldOf(text, field string) float64 {
	for line := range strings.Lines(text) {
		if rest, ok := strings.CutPrefix(line, field); ok {
			if f := strings.Fields(rest); len(f) > 0 {
				v, _ := strconv.ParseFloat(f[0], 64)
				return v
			}
		}
	}
	return 0
}

// disk returns the number of bytes allocated to the data directories.
func (m *meter) disk() int64 {
	var sum int64
	for _, dir := range m.dirs {
		_ = filepath.WalkDir(dir, func(_ string, e fs.DirEntry, err error) error {
			if err != nil || e.IsDir() {
				return nil // The running server may delete a file while the directory is being read.
			}
			if info, err := e.Info(); err == nil {
				sum += allocated(info)
			}
			return nil
		})
	}
	return sum
}

// machine holds machine-wide counters since boot.
type machine struct {
	busy, steal float64 // CPU seconds
	written     float64 // bytes written to all disks
	flushes     float64 // flush requests to all disks
}

func readMachine() machine {
	var m machine
	if text, err := os.ReadFile("/proc/stat"); err == nil {
		m.cpu(string(text))
	}
	if text, err := os.ReadFile("/proc/diskstats"); err == nil {
		m.disks(string(text))
	}
	return m
}

// cpu reads the first line of /proc/stat: user, nice, system, idle, iowait, irq, softirq, steal.
func (m *machine) cpu(text string) {
	line, _, _ := strings.Cut(text, "\n")
	for i, s := range strings.Fields(strings.TrimPrefix(line, "cpu")) {
		ticks, _ := strconv.ParseFloat(s, 64)
		switch i {
		case 0, 1, 2, 5, 6:
			m.busy += ticks / ticksPerSecond
		case 7:
			m.steal = ticks / ticksPerSecond
		}
	}
}

// disks sums /proc/diskstats over whole disks. It skips partitions, whose names start with the name
// of their disk.
func (m *machine) disks(text string) {
	const name, sectors, flushes = 2, 9, 18
	disk := ""
	for line := range strings.Lines(text) {
		f := strings.Fields(line)
		if len(f) <= flushes || strings.HasPrefix(f[name], "loop") || strings.HasPrefix(f[name], "ram") {
			continue
		}
		if disk != "" && strings.HasPrefix(f[name], disk) {
			continue
		}
		disk = f[name]
		s, _ := strconv.ParseFloat(f[sectors], 64)
		n, _ := strconv.ParseFloat(f[flushes], 64)
		m.written += s * 512
		m.flushes += n
	}
}
