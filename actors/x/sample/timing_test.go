package sample

import (
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors/x/chunkstate"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// drawnPlanner returns the planner of a stage whose 500 chunks have outputs, but which is not complete yet.
func drawnPlanner(bound uint32) (*Planner, View) {
	v := View{Bound: bound, Chunks: 501}
	v.Run.StartStage()
	for n := range uint32(500) {
		v.Run.Apply(0, chunkstate.Position{}.Changes(&eventv1.JobsSettled{Jobs: []*eventv1.SettledJob{{Chunk: n, Verified: true}}}, nil))
	}
	v.Run.Draw(&eventv1.SampleDrawn{Draw: 1, Commitment: KeyOf(nil, "", 1).Commitment()})
	return NewPlanner(Config{Referees: 1}, v), v
}

func TestOnlyABoundMakesARunWaitLong(t *testing.T) {
	for ran, wait := range map[time.Duration]time.Duration{time.Second: 2 * time.Second, time.Hour: 3 * time.Minute} {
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
