package sharing

import (
	"slices"
	"testing"
	"time"
)

// One operator has endless tasks that can be saved, and the other has tasks of a minute.
func TestSavedTasksShareTheCores(t *testing.T) {
	for _, cores := range []int{1, 4} {
		s := &Scheduler{Cores: cores}
		long, short := s.Join(1), s.Join(1)
		for range cores {
			s.Add(long, new(Call))
		}
		s.Plan()
		var computed, waited, longestWait time.Duration
		const total = 3 * time.Hour
		for range total / Tick {
			s.Advance(Tick)
			computed += time.Duration(short.cores) * Tick
			waited += Tick
			if short.cores > 0 {
				waited = 0
			}
			longestWait = max(longestWait, waited)
			for _, c := range slices.Clone(long.calls) {
				if c.Runs && s.ShouldYield(long, c, true) {
					s.Remove(long, c)
					s.Add(long, new(Call))
					s.Plan()
				}
			}
			for _, c := range slices.Clone(short.calls) {
				if c.age >= time.Minute {
					s.Remove(short, c)
				}
			}
			s.Plan()
			for len(short.calls) < min(short.Limit, cores) {
				s.Add(short, new(Call))
				s.Plan()
			}
		}
		share := float64(computed) / float64(total) / float64(cores)
		if share < 0.45 || share > 0.55 || longestWait > SavedTurn+time.Minute {
			t.Errorf("with %d cores, the short tasks get %.2f of the time, and wait for up to %s", cores, share, longestWait)
		}
	}
}

func TestSavedTaskYieldsOnlyForAReason(t *testing.T) {
	s := &Scheduler{Cores: 1}
	o := s.Join(1)
	task := new(Call)
	s.Add(o, task)
	s.Plan()
	s.Advance(time.Hour)
	s.Plan()
	if s.ShouldYield(o, task, true) {
		t.Error("the task yields although its operator is alone")
	}
	s.Add(o, &Call{Kind: UrgentCall})
	s.Plan()
	if !s.ShouldYield(o, task, true) {
		t.Error("the task keeps its sandbox from a benchmark")
	}
}
