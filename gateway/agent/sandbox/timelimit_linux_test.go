package sandbox

import (
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"
)

func TestStoppedChildOnlyDelaysAResult(t *testing.T) {
	t.Parallel()
	const limit = 200 * time.Millisecond
	s := open(t, Config{CPUTime: true, RunTimeout: limit, CompileTimeout: limit / compileBackstop})
	pid := childPID(t, s)
	stall := func() {
		if err := syscall.Kill(pid, syscall.SIGSTOP); err != nil {
			t.Fatal(err)
		}
		process := s.child.cmd.Process
		time.AfterFunc(3*limit, func() { _ = process.Signal(syscall.SIGCONT) })
	}
	before := s.TimeUsed()
	stall()
	name := load(t, s, echo.build())
	stall()
	if _, err := s.Run(t.Context(), Task{Module: name, Unmetered: true}); err != nil {
		t.Fatal(err)
	}
	if used := s.TimeUsed() - before; used > 2*limit {
		t.Errorf("the stalls were charged: %s", used)
	}

	_, err := s.Run(t.Context(), Task{Module: load(t, s, spin.build()), Unmetered: true})
	wantError(t, err, ErrTimeout)
	if used := s.TimeUsed() - before; used < limit/2 {
		t.Errorf("a run that was killed after %s was charged with %s", limit, used)
	}
}

func TestOnlyABlockedChildTimesOutEarly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for perMille, want := range []time.Duration{stallTimeout, 1000 * time.Minute} {
			begin := time.Now()
			used := func() time.Duration { return time.Since(begin) * time.Duration(perMille) / 1000 }
			wantError(t, new(processGroup).awaitCPULimit(t.Context(), used, time.Minute), ErrTimeout)
			if got := time.Since(begin).Round(time.Second); got != want {
				t.Errorf("with %d thousandths of a CPU, timed out after %s, want %s", perMille, got, want)
			}
		}
	})
}

func TestTransfersDoNotInheritTheLimitOfACompilation(t *testing.T) {
	s := open(t, Config{CompileTimeout: time.Second})
	load(t, s, echo.build())
	if _, err := s.exchange(t.Context(), frameShare, make([]byte, 8)); err != nil {
		t.Fatal(err)
	}
	var limit unix.Rlimit
	if err := unix.Prlimit(childPID(t, s), unix.RLIMIT_CPU, nil, &limit); err != nil || limit.Cur < transferSeconds {
		t.Errorf("the child may use %d s of CPU time (%v)", limit.Cur, err)
	}
}
