package limits

import (
	"errors"
	"os"
	"time"

	"github.com/shirou/gopsutil/v4/cpu"
	"github.com/shirou/gopsutil/v4/process"
)

// This file reads the power source of this computer, and the CPU load of its other programs.

// A LocalMachine is this computer. It is not safe for concurrent use.
type LocalMachine struct {
	Children func() []int // returns the IDs of the processes that count as part of this one
	last     sample
}

// A sample holds cumulative CPU times in seconds.
type sample struct {
	at       time.Time
	all, own float64
}

// OnBattery reports whether the computer is known to run on a battery.
func (*LocalMachine) OnBattery() bool { return onBattery() }

// Load returns the number of cores that other programs have used since the last call. That is unknown at the first
// call, and if a child has ended and its time is not reported any more.
func (m *LocalMachine) Load() (cores float64, known bool, err error) {
	times, err := cpu.Times(false)
	if err != nil {
		return 0, false, err
	}
	if len(times) == 0 {
		return 0, false, errors.New("the system reports no CPU times")
	}
	now := sample{at: time.Now(), all: times[0].User + times[0].Nice + times[0].System, own: endedChildrenSeconds()}
	for _, pid := range append(m.Children(), os.Getpid()) {
		p := process.Process{Pid: int32(pid)}
		if t, err := p.Times(); err == nil { // The process may just have ended.
			now.own += t.User + t.System
		}
	}
	last := m.last
	m.last = now
	if last.at.IsZero() || now.own < last.own-clockTick {
		return 0, false, nil
	}
	others := (now.all - last.all) - (now.own - last.own)
	return others / now.at.Sub(last.at).Seconds(), true, nil
}

// clockTick is the resolution of CPU times, in seconds.
const clockTick = 0.01
