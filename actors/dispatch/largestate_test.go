package dispatch_test

import (
	"strings"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/dispatch"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const (
	hourOfFuel = hourMs * 10_000_000
	// twoHourState is the size of a state whose segment lasts for two hours, rounded up.
	twoHourState = 2*hourOfFuel/mib + 1
)

func asLargeSegment(spec *eventv1.JobSpec, index uint32, stateBytes, fuelLimit uint64) {
	spec.FuelLimit = fuelLimit
	spec.Input.Size = stateBytes
	spec.Output = &eventv1.OutputSpec{MaxBytes: 1 << 30}
	spec.Segment = &eventv1.SegmentOf{Index: index, SaveIntervalFuel: 1, Workers: spec.Segment.GetWorkers()}
}

// largeStage is like newStage for workers that can take large segments, which all its jobs are.
func largeStage(t *testing.T, workers string, index uint32, stateBytes, fuelLimit uint64) *stage {
	s := newStage(t, "")
	for _, name := range workers {
		s.Ready(largeWorker(string(name)))
	}
	s.edit = func(x *actors.Seek) { asLargeSegment(x.Spec, index, stateBytes, fuelLimit) }
	return s
}

func largeWorker(name string) dispatch.Worker {
	w := blockWorker(name)
	w.Cores = 1
	w.Credits = 2
	return w
}

// leaveAfterAnHour makes the worker a leave with a save, and connects one that is idle.
func (s *stage) leaveAfterAnHour() {
	s.expectLate(hourMs, "")
	s.Gone([]byte("a"))
	s.SuspendSlot(dispatch.Slot{Job: s.held["a"][0]}, 0, 1000*hourMs)
	s.Ready(largeWorker("idle"))
}

func TestLargeSegmentWaitsForItsAbsentWorker(t *testing.T) {
	for name, c := range map[string]struct {
		stateBytes, fuelLimit uint64
		waitMs                int64
	}{
		"of unknown length":        {stateBytes: 100, fuelLimit: 8 * hourOfFuel, waitMs: 4 * hourMs},
		"from a large state":       {stateBytes: twoHourState, fuelLimit: 8 * hourOfFuel, waitMs: 3 * hourMs},
		"near the chunk's limit":   {stateBytes: twoHourState, fuelLimit: 3 * hourOfFuel, waitMs: 3 * hourMs},
		"cut by the chunk's limit": {stateBytes: 10 * twoHourState, fuelLimit: 2 * hourOfFuel, waitMs: 3 * hourMs},
		"for no longer than a day": {stateBytes: twoHourState, fuelLimit: 400 * hourOfFuel, waitMs: 24 * hourMs},
	} {
		t.Run(name, func(t *testing.T) {
			s := largeStage(t, "a", 1, c.stateBytes, c.fuelLimit)
			s.submit(1)
			s.leaveAfterAnHour()
			s.expectLate(hourMs+c.waitMs-1000, "")
			s.expectLate(hourMs+c.waitMs+1000, "spare a")
		})
	}
}

func TestLargeSegmentWaitsAsLongAsSimilarOnesTake(t *testing.T) {
	s := largeStage(t, "ab", 1, 100, 8*hourOfFuel)
	s.submit(2)
	s.leaveAfterAnHour()
	s.expectLate(5*hourMs, "")
	s.end(5*hourMs, "b", true)
	s.expectLate(6*hourMs-1000, "")
	s.expectLate(6*hourMs, "spare a")
}

func TestStallingExtendsTheWaitOnlyToTheFuelLimit(t *testing.T) {
	s := largeStage(t, "ab", 1, 100, 8*hourOfFuel)
	s.submit(2)
	s.leaveAfterAnHour()
	s.expectLate(9*hourMs-1000, "")
	s.expectLate(9*hourMs, "spare a")
}

func TestNoTaskIsQueuedBehindLongSegments(t *testing.T) {
	s := largeStage(t, "a", 1, 100, 8*hourOfFuel)
	s.submit(2)
	s.edit = func(*actors.Seek) {}
	s.submit(1)
	s.expectHeld("a", 1)
	if text := strings.Join(s.Explain("j3"), "\n"); !strings.Contains(text, "1 busy") {
		t.Errorf("explanation: %s", text)
	}
	w := largeWorker("a")
	w.Cores = 2
	w.Credits = 4
	s.Ready(w)
	s.match()
	s.expectHeld("a", 2)
	s.end(hourMs, "a", true)
	if got := strings.Join(s.held["a"], " "); got != "j2 j3" {
		t.Errorf("the worker holds %s, want j2 j3", got)
	}
}

func TestReturningWorkersLongSegmentOccupiesItsCore(t *testing.T) {
	s := largeStage(t, "a", 1, 100, 8*hourOfFuel)
	s.submit(1)
	s.leaveAfterAnHour()
	s.Gone([]byte("idle"))
	s.Ready(largeWorker("a"))
	s.ResumeSlot(dispatch.Slot{Job: "j1"})
	s.submit(1)
	s.expectHeld("a", 1)
}

// A large input or state does not make a task long, and short tasks need the queue to overlap their transfers.
func TestLargeSegmentsAreQueuedUnlessTheyAreLong(t *testing.T) {
	for _, index := range []uint32{0, 1} {
		for runMs, want := range map[int64]int{60_000: 2, hourMs: 1} {
			s := largeStage(t, "a", index, twoHourState, 8*hourOfFuel)
			s.submit(1)
			s.expectLate(runMs, "")
			s.end(runMs, "a", true)
			s.submit(2)
			s.expectHeld("a", want)
		}
	}
}

func largeSegmentFor(job string, workers ...string) actors.Seek {
	s := nextSegment(job, workers...)
	asLargeSegment(s.Spec, 2, twoHourState, 8*hourOfFuel)
	return s
}

func TestNextLargeSegmentWaitsFromItsWorkersDeparture(t *testing.T) {
	m := dispatch.New(dispatch.Config{})
	m.Ready(largeWorker("a"))
	m.Ready(largeWorker("b"))
	m.Seek(largeSegmentFor("other", "a"))
	expect(t, m, "other/0>a")
	m.Seek(largeSegmentFor("j", "a"))
	expectAfter(t, m, 3*time.Hour, "")
	m.Gone([]byte("a"))
	expectAfter(t, m, 5*time.Hour-time.Second, "")
	expectAfter(t, m, 5*time.Hour+time.Second, "j/0>b")
}

func TestThirdVoteDoesNotWaitForTheWorkerThatWasReplaced(t *testing.T) {
	m := dispatch.New(dispatch.Config{})
	m.Ready(largeWorker("d"))
	s := largeSegmentFor("j", "a", "b")
	s.Slots = []uint32{2}
	s.Used = []actors.Holder{holder(0, "c"), holder(1, "b")}
	m.Seek(s)
	expect(t, m, "j/2>d")
}
