package sample

import (
	"testing"
	"time"
)

// slowCheck returns a stage whose one chunk has its output, and the running check of that chunk.
func slowCheck(t *testing.T) (*sampledStage, Check) {
	s := newSampledStage(1)
	s.settleAll(1)
	check, ok := s.Next(0)
	if !ok {
		t.Fatal("the planner has no check")
	}
	return s, check
}

// estimate returns the remaining time that the planner would announce for a chunk of 1,000 units of fuel, or 0.
func (s *sampledStage) estimate(now time.Duration) time.Duration {
	job, _ := s.Deferrable(now)
	return time.Duration(s.Deferral(job, 1000, now).GetDeferCheck().GetRemainingSeconds()) * time.Second
}

func TestEstimateFollowsTheRecentSpeed(t *testing.T) {
	s, check := slowCheck(t)
	var now time.Duration
	var fuel uint64
	advance := func(units int, each time.Duration) {
		for range units {
			now += each
			fuel++
			s.Advance(check, Progress{Fuel: fuel}, now)
		}
	}
	advance(600, 6*time.Second)
	if got := s.estimate(now); got != 0 {
		t.Errorf("a check with 40 minutes left is deferred for %v", got)
	}
	advance(100, time.Minute)
	if got := s.estimate(now).Round(time.Minute); got != 5*time.Hour {
		t.Errorf("after the referee has slowed down, the estimate is %v, want 5h", got)
	}
}

func TestOnlyAFinalOutputWithoutDoubtIsOffered(t *testing.T) {
	for name, change := range map[string]func(*sampledStage, Check){
		"":              func(*sampledStage, Check) {},
		"a difference":  func(s *sampledStage, c Check) { s.Advance(c, Progress{Fuel: 3, Differs: true}, time.Hour) },
		"a later stage": func(s *sampledStage, _ Check) { s.view.LaterStages = 1 },
		"an open chunk": func(s *sampledStage, _ Check) { s.view.Complete = false },
		"a void draw":   func(s *sampledStage, _ Check) { s.view.Run.Distrust([][]byte{make([]byte, 32)}) },
	} {
		s, check := slowCheck(t)
		s.Advance(check, Progress{Fuel: 1}, 0)
		s.Advance(check, Progress{Fuel: 2}, time.Hour)
		change(s, check)
		s.Observe(s.view, time.Hour)
		if got := s.estimate(time.Hour); (got > 0) != (name == "") {
			t.Errorf("with %q, the estimate is %v", name, got)
		}
	}
}
