package sample

import (
	"strings"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/pipeline/chunkstate"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// drawnPlanner returns the planner of a stage whose 500 chunks have outputs, but which is not complete yet.
func drawnPlanner(bound uint32) (*Planner, View) {
	v := View{Bound: bound, Chunks: 500}
	v.Run.StartStage(nil)
	for n := range uint32(500) {
		v.Run.Apply(0, chunkstate.Position{}.Changes(&eventv1.JobsSettled{Jobs: []*eventv1.SettledJob{{Chunk: n, Verified: true}}}, nil))
	}
	v.Run.Draw(&eventv1.SampleDrawn{Draw: 1, Commitment: KeyOf(nil, "", 1).Commitment()})
	return NewPlanner(Config{Referees: 1}, v), v
}

func TestOnlyABoundMakesARunWaitLong(t *testing.T) {
	for ran, wait := range map[time.Duration]time.Duration{time.Second: 10 * time.Second, time.Hour: 3 * time.Minute} {
		for _, bound := range []uint32{0, 1000} {
			p, v := drawnPlanner(bound)
			v.Complete = true
			p.Observe(v, ran)
			early, late := p.Command(ran+wait-1), p.Command(ran+wait)
			if early != nil || (late.GetCloseSample() != nil) != (bound == 0) {
				t.Errorf("run of %v with the bound %d: %v before %v have passed, and then %v", ran, bound, early, wait, late)
			}
		}
	}
}

func TestSampleIsSmallerOnABusyMachine(t *testing.T) {
	checks := func(a Answer) int {
		p, _ := drawnPlanner(0)
		p.Spend(a)
		for n := 0; ; n++ {
			if _, ok := p.Next(0); !ok {
				return n
			}
		}
	}
	idle, busy := checks(Answer{Used: time.Minute}), checks(Answer{Used: time.Minute, Delayed: time.Minute})
	if idle != 500 || busy < 30 || busy > 70 {
		t.Errorf("%d checks on an idle machine and %d on a busy one, want 500 and about 50", idle, busy)
	}
}

// A sampledStage is a planner with the view that its commands change.
type sampledStage struct {
	*Planner
	view View
	now  time.Duration // when the planner observes facts
}

func newSampledStage(chunks uint32) *sampledStage {
	v := View{Chunks: chunks, Submission: func(uint32) actors.SubmitChunks { return actors.SubmitChunks{} }}
	v.Run.StartStage(&eventv1.SampleSpec{CoversOmissions: true})
	v.Run.Draw(&eventv1.SampleDrawn{Draw: 1, Commitment: KeyOf(nil, "", 1).Commitment()})
	return &sampledStage{Planner: NewPlanner(Config{Referees: 1}, v), view: v}
}

func (s *sampledStage) apply(fact events.Fact) {
	s.view.Run.Apply(0, chunkstate.Position{}.Changes(fact, nil))
	s.Observe(s.view, s.now)
}

// settleAll gives the first chunks an output, and lets the others fail.
func (s *sampledStage) settleAll(outputs uint32) {
	for n := range s.view.Chunks {
		s.view.Complete = n+1 == s.view.Chunks
		s.apply(&eventv1.JobsSettled{Jobs: []*eventv1.SettledJob{{Chunk: n, Verified: n < outputs}}})
	}
}

// finish confirms the early results, and returns the report if the sample then closes.
func (s *sampledStage) finish(now time.Duration) *eventv1.SampleReport {
	for check, ok := s.NextEarly(); ok; check, ok = s.NextEarly() {
		s.Done(check, nil, now)
	}
	cmd := s.Command(now)
	for ; cmd.GetRecordChecks() != nil; cmd = s.Command(now) {
		for _, check := range cmd.GetRecordChecks().Checks {
			s.apply(&eventv1.ChunksChecked{Chunks: []uint32{check.Chunk}})
		}
	}
	if cmd.GetCloseSample() == nil {
		return nil
	}
	return s.view.Run.Report(cmd.GetCloseSample().Key)
}

func TestEveryEarlyCheckCounts(t *testing.T) {
	s := newSampledStage(50)
	for range 10 {
		check, _ := s.Next(0)
		s.Hold(check, Early{})
	}
	s.settleAll(9)
	if cmd := s.Command(time.Hour); cmd != nil {
		t.Errorf("got %v before the results were compared", cmd)
	}
	const want = "checked 10 of 50 chunks at random, 0 wrong: fewer than 26% are wrong, with 95% confidence; " +
		"that includes 41 failed chunks, of which the referee has not confirmed 3"
	if got := Statement(s.finish(time.Hour)); !strings.HasPrefix(got, want) {
		t.Error(got)
	}
}

func TestShortRunWaitsLongerWithoutABound(t *testing.T) {
	for name, c := range map[string]struct {
		chunks    uint32
		ended     []bool // for each check that has begun
		ran, ends time.Duration
		sampled   uint32
		bounded   bool
	}{
		"one check of 2":        {chunks: 2, ended: []bool{true}, ends: 10 * time.Second, sampled: 1},
		"one check of 22":       {chunks: 22, ended: []bool{true}, ran: 5 * time.Second, ends: 10 * time.Second, sampled: 1},
		"one check of 23":       {chunks: 23, ended: []bool{true}, ends: 2 * time.Second, sampled: 1, bounded: true},
		"two checks":            {chunks: 3, ended: []bool{true, true}, ends: 2 * time.Second, sampled: 2, bounded: true},
		"second is overtaken":   {chunks: 5, ended: []bool{true, false, true}, ends: 10 * time.Second, sampled: 1},
		"run of twenty seconds": {chunks: 2, ended: []bool{true}, ran: 20 * time.Second, ends: 22 * time.Second, sampled: 1},
	} {
		s := newSampledStage(c.chunks)
		for _, ended := range c.ended {
			if check, _ := s.Next(0); ended {
				s.Hold(check, Early{})
			}
		}
		s.now = c.ran
		s.settleAll(c.chunks)
		early, late := s.finish(c.ends-1), s.finish(c.ends)
		if early != nil || late.GetSampled() != c.sampled || (late.MaxWrongPerMillion <= WeakestBound) != c.bounded {
			t.Errorf("%s: got %v before %v, and then %v", name, early, c.ends, late)
		}
	}
}

func TestDrawsShareTheWaitForAFirstCheck(t *testing.T) {
	s := newSampledStage(50)
	s.settleAll(50)
	s.view.Run.Draw(&eventv1.SampleDrawn{Draw: 2, Commitment: KeyOf(nil, "", 2).Commitment()})
	s.Observe(s.view, 10*time.Second)
	if early, late := s.finish(12*time.Second-1), s.finish(12*time.Second); early != nil || late == nil {
		t.Errorf("got %v before two more seconds have passed, and then %v", early, late)
	}
}

func TestRunningCheckDoesNotUseUpTheTimeToBegin(t *testing.T) {
	s := newSampledStage(50)
	s.settleAll(50)
	s.RunBegins(3 * time.Second)
	s.Reset(4 * time.Second)
	s.RunEnds(29 * time.Second)
	s.view.Run.Draw(&eventv1.SampleDrawn{Draw: 2, Commitment: KeyOf(nil, "", 2).Commitment()})
	s.Observe(s.view, 30*time.Second)
	if early, late := s.finish(36*time.Second-1), s.finish(36*time.Second); early != nil || late == nil {
		t.Errorf("got %v before the other six seconds have passed, and then %v", early, late)
	}
}

func TestFailedFirstCheckHasTimeToBeginAgain(t *testing.T) {
	s := newSampledStage(20)
	check, _ := s.Next(0)
	s.settleAll(20)
	s.RunBegins(0)
	s.RunEnds(time.Hour)
	s.Fail(check, "the sandbox was killed")
	limit := time.Hour + 10*time.Second
	if early, late := s.finish(limit-1), s.finish(limit); early != nil || late == nil {
		t.Errorf("got %v before ten seconds have passed, and then %v", early, late)
	}
}

func TestInstantAnswersWaitForACheckThatHasBegun(t *testing.T) {
	s := newSampledStage(20)
	check, _ := s.Next(0)
	s.settleAll(20)
	if r := s.finish(checkDeadline - 1); r != nil {
		t.Errorf("while the referee checks other pipelines: got %v", r)
	}
	if r := s.finish(checkDeadline); r == nil || r.Sampled != 0 {
		t.Errorf("with a busy referee: got %v", r)
	}
	s.RunBegins(checkDeadline)
	if r := s.finish(time.Hour); r != nil {
		t.Errorf("during the check: got %v", r)
	}
	s.RunEnds(time.Hour)
	s.Hold(check, Early{})
	if r := s.finish(time.Hour); r.GetSampled() != 1 {
		t.Errorf("after the check: got %v", r)
	}
}

func TestEarlyResultOutlivesItsStage(t *testing.T) {
	s := newSampledStage(2)
	check, _ := s.Next(0)
	s.settleAll(2)
	s.view.Run.StartStage(nil)
	s.Observe(s.view, 0)
	s.Hold(check, Early{})
	if late, ok := s.NextEarly(); !ok || late.Ref != check.Ref {
		t.Errorf("got %v, %t", late, ok)
	}
}

func TestRecheckWaitsForASampleOfTheOldSize(t *testing.T) {
	s := newSampledStage(50)
	s.view.Run.Close(0, &eventv1.StageSample{Sampled: 10})
	s.view.Run.KeepSize()
	s.view.Run.Reopen(0)
	s.view.Run.Draw(&eventv1.SampleDrawn{Draw: 2, Commitment: KeyOf(nil, "", 2).Commitment()})
	s.settleAll(50)
	for check, ok := s.Next(time.Hour); ok; check, ok = s.Next(time.Hour) {
		s.Done(check, nil, time.Hour)
	}
	if r := s.finish(time.Hour); r.GetSampled() != 10 {
		t.Errorf("got %v", r)
	}
}
