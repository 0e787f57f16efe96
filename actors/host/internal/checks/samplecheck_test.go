package checks

import (
	"context"
	"math"
	"sync"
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

// queuedSamples interrupts every short run at once, and takes half an hour for a long one.
type queuedSamples struct{ slowSamples }

func (r queuedSamples) RunSample(ctx, wanted context.Context, q sample.Request) sample.Answer {
	q.Begins()
	if !q.Long {
		return sample.Answer{Long: true}
	}
	return r.slowSamples.RunSample(ctx, wanted, q)
}

func TestFirstCheckDoesNotWaitForThoseOfAllOtherPipelines(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		cfg := Config{Referee: queuedSamples{}, RefereeQueue: 1, RefereeRuns: 1, Policy: func() *eventv1.Policy { return nil }}
		r := New(cfg, &rulingRecorder{}).Referees
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go r.run(ctx)
		began := time.Now()
		checks := make([]runningCheck, 10)
		var pipelines sync.WaitGroup
		for i := range checks {
			c := &checks[i]
			c.First = true
			c.draw = ctx
			c.request.Begins = func() { c.begun = true }
			pipelines.Go(func() {
				s := &sampler{samples: &Samples{referees: r, ctx: ctx}}
				s.ask(ctx, c)
				if took := time.Since(began); c.answer.Ruling == nil && (took != maxRepeatWait || !c.answer.Long) {
					t.Errorf("got %+v after %s, want a long check to be postponed after %s", c.answer, took, maxRepeatWait)
				}
			})
		}
		pipelines.Wait()
		decided := 0
		for _, c := range checks {
			if c.answer.Ruling != nil {
				decided++
			}
		}
		if took := time.Since(began); decided != 1 || took != 30*time.Minute {
			t.Errorf("decided %d checks in %s, want 1 in half an hour", decided, took)
		}
	})
}
