package dispatch_test

import (
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/dispatch"
)

const hourMs = 3_600_000

// absentStage returns a stage in which the worker a has left after an hour, with a save of the job j1.
func absentStage(t *testing.T, edit func(*actors.Seek)) *stage {
	s := newStage(t, "a")
	if edit != nil {
		s.edit = edit
	}
	s.submit(1)
	s.nowMs = hourMs
	s.Advance(1000 * hourMs)
	s.Gone([]byte("a"))
	s.SuspendSlot(dispatch.Slot{Job: "j1"}, 0, 1000*hourMs)
	return s
}

func TestAbsentWorkersSlotGetsASpareFromIdleWorkers(t *testing.T) {
	s := absentStage(t, nil)
	s.connect("b", 1000)
	s.expectLate(hourMs+hourMs/10-1, "")
	s.expectLate(hourMs+hourMs/10, "spare a")
	x := seek("j1", 1)
	s.Seek(x)
	s.match()
	s.expectHeld("b", 1)
	s.expectLate(10*hourMs, "")
}

// A colluder is always idle, and must not collect the spares of a busy fleet.
func TestAbsenceCausesNoDrawInABusyFleet(t *testing.T) {
	s := absentStage(t, func(x *actors.Seek) { x.Spec.FuelLimit = 1 << 50 })
	s.connect("b", 1000)
	s.connect("c", 1000)
	s.submit(4)
	s.connect("d", 1000)
	s.expectLate(2*hourMs-1000, "")
	s.end(2*hourMs-1000, "b", false)
	s.expectLate(2*hourMs-500, "spare a")
}

func TestOnlyItsOwnBacklogMakesAJobWaitForADay(t *testing.T) {
	for tenant, want := range map[string]string{"own": "", "other": "spare a"} {
		s := absentStage(t, func(x *actors.Seek) { x.Spec.Tenant = "own" })
		s.connect("b", 1000)
		s.edit = func(x *actors.Seek) { x.Spec.Tenant = tenant }
		s.submit(5)
		s.expectLate(2*hourMs-1000, "")
		s.expectLate(2*hourMs, want)
	}
}

func TestJobWithoutAnyWorkerIsTakenBack(t *testing.T) {
	s := absentStage(t, nil)
	s.connect("b", 1000)
	s.expectLate(hourMs+hourMs/10, "spare a") // The job has had its spares, and refuses.
	s.expectLate(2*hourMs-1, "")
	s.expectLate(2*hourMs, "take back a")

	s = absentStage(t, func(x *actors.Seek) { x.Policy.WaitForStragglers = true })
	s.connect("b", 1000)
	s.expectLate(2*hourMs-1, "")
	s.expectLate(2*hourMs, "take back a")
}

func TestReturningWorkersTaskUsesACredit(t *testing.T) {
	s := absentStage(t, nil)
	s.connect("a", 1000)
	s.ResumeSlot(dispatch.Slot{Job: "j1"})
	s.submit(2)
	s.expectHeld("a", 2)
	s.end(2*hourMs, "a", true)
	s.expectHeld("a", 2)
	s.connect("b", 1000)
	s.expectLate(2*hourMs+1000, "")
}
