package fairshare

import (
	"math"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// step plans after the given time, checks the invariants, and starts and aborts calls as a worker would.
func step(t *rapid.T, s *Scheduler, elapsed time.Duration) {
	s.Plan(elapsed)
	var sandboxes, cores, runnable int
	for _, o := range s.operators {
		if o.Sandboxes < 1 || o.Cores > min(o.Sandboxes, o.Calls) {
			t.Fatalf("impossible plan %+v", o)
		}
		o.Started = min(max(o.Started, o.Cores), o.Sandboxes)
		sandboxes += o.Sandboxes
		cores += o.Cores
		runnable += min(o.Sandboxes, o.Calls)
	}
	if sandboxes > s.Cores+len(s.operators)-1 || cores != min(runnable, s.Cores) {
		t.Fatalf("%d of %d runnable calls run on %d cores, with %d sandboxes", cores, runnable, s.Cores, sandboxes)
	}
}

func changeDemand(t *rapid.T, o *Operator) {
	o.Calls = rapid.IntRange(0, 20).Draw(t, "calls")
	o.Started = min(o.Started, o.Calls)
	o.Oldest = rapid.SampledFrom([]time.Duration{0, time.Hour}).Draw(t, "oldest")
	o.Disconnected = rapid.IntRange(0, 5).Draw(t, "connection") == 5
}

// usedScheduler returns a scheduler with a random past.
func usedScheduler(t *rapid.T, operators int) *Scheduler {
	s := &Scheduler{Cores: rapid.IntRange(1, 12).Draw(t, "cores")}
	for range operators {
		s.Join(rapid.IntRange(1, MaxShare).Draw(t, "share"))
	}
	for range rapid.IntRange(0, 50).Draw(t, "steps") {
		changeDemand(t, s.operators[rapid.IntRange(0, operators-1).Draw(t, "operator")])
		step(t, s, Slice)
	}
	return s
}

func TestEndlessCallsDivideTheCoresByShare(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := usedScheduler(t, rapid.IntRange(1, 8).Draw(t, "operators"))
		due := make([]float64, len(s.operators))
		total := 0.0
		for i, o := range s.operators {
			switch {
			case i == 0 || rapid.Bool().Draw(t, "busy"):
				o.Demand = Demand{Calls: 100, Started: o.Started}
				due[i] = float64(o.share)
				total += due[i]
			case !o.Disconnected:
				o.Demand = Demand{}
			}
		}
		for range len(s.operators) * int(EvictAfter/Slice) {
			step(t, s, Slice)
		}
		const steps = 400
		got := make([]float64, len(s.operators))
		for range steps {
			step(t, s, Slice)
			for i, o := range s.operators {
				got[i] += float64(o.Cores) / steps
			}
		}
		for i := range got {
			if want := due[i] / total * float64(s.Cores); math.Abs(got[i]-want) > 0.02 {
				t.Fatalf("operator %d got %.3f cores, want %.3f", i, got[i], want)
			}
		}
	})
}

// The deadlines are those of the default policy for tasks that use all of their fuel: four times the run time, plus
// the run times of the earlier tasks, and at least ten seconds.
func TestHostileOperatorsCannotCauseAMissedDeadline(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := usedScheduler(t, 1)
		for range rapid.IntRange(0, max(s.Cores-2, 0)).Draw(t, "accomplices") {
			s.Join(MaxShare)
		}
		hostile := s.operators
		honest := s.Join(rapid.IntRange(1, MaxShare).Draw(t, "share"))
		run := time.Duration(rapid.IntRange(1, 400).Draw(t, "slices")) * Slice
		progress := make([]time.Duration, 2*s.Cores)
		done := 0
		for now := time.Duration(0); len(progress) > 0; now += Slice {
			if now%time.Second == 0 {
				changeDemand(t, hostile[rapid.IntRange(0, len(hostile)-1).Draw(t, "operator")])
			}
			if deadline := max(time.Duration(4+done)*run, 10*time.Second); now > deadline {
				t.Fatalf("task %d has missed its deadline of %s", done, deadline)
			}
			honest.Calls = len(progress)
			honest.Oldest = now
			step(t, s, Slice)
			clear(progress[honest.Started:])
			for i := range honest.Cores {
				progress[i] += Slice
			}
			for len(progress) > 0 && progress[0] >= run {
				progress = progress[1:]
				honest.Started--
				done++
			}
		}
	})
}

func TestFewerCoresAbortNoCall(t *testing.T) {
	s := &Scheduler{Cores: 4}
	o := s.Join(1)
	o.Calls = 9
	s.Plan(0)
	s.Cores = 1
	for o.Started = 4; o.Started > 0; o.Started-- {
		s.Plan(Slice)
		if o.Cores != 1 || o.Sandboxes != o.Started {
			t.Fatalf("got %+v, want one core, and a sandbox for each started call", o)
		}
	}
}
