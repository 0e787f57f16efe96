package checks

import (
	"context"
	"math"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors/verification/sample"
	"github.com/shardy-network/orchestrator/events/bubbletest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// indebtedSamples interrupts every short run. A long run must wait for the budget, unless it may overdraw one that exists.
type indebtedSamples struct {
	slowSamples
	wait time.Duration
}

func (r indebtedSamples) RunSample(_, _ context.Context, q sample.Request) sample.Answer {
	switch {
	case !q.Long:
		q.Begins()
		return sample.Answer{Long: true, Used: 10 * time.Second}
	case !q.Overdraws || r.wait == math.MaxInt64:
		return q.Later(r.wait)
	}
	return sample.Answer{Ruling: new(eventv1.RecordReferee), Used: time.Minute}
}

func TestOnlyAFirstCheckContinuesAfterAnInterruption(t *testing.T) {
	for name, c := range map[string]struct {
		first, decided bool
		wait, used     time.Duration
	}{
		"first check":    {first: true, wait: time.Hour, decided: true, used: 70 * time.Second},
		"later check":    {wait: time.Hour, used: 10 * time.Second},
		"budget is gone": {first: true, wait: math.MaxInt64, used: 10 * time.Second},
	} {
		bubbletest.Run(t, func(t *testing.T) {
			referee := indebtedSamples{wait: c.wait}
			cfg := Config{Referee: referee, RefereeQueue: 1, RefereeRuns: 1, Policy: func() *eventv1.Policy { return nil }}
			r := New(cfg, &rulingRecorder{}).Referees
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			go r.run(ctx)
			check := runningCheck{Check: sample.Check{First: c.first}, draw: ctx}
			check.request.Begins = func() { check.begun = true }
			s := &sampler{samples: &Samples{referees: r, ctx: ctx}}
			s.ask(ctx, &check)
			if a := check.answer; (a.Ruling != nil) != c.decided || a.Used != c.used {
				t.Errorf("%s: got %+v", name, a)
			}
		})
	}
}
