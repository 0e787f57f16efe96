package checks

import (
	"context"
	"math"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/actors/verification/sample"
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
		synctest.Test(t, func(t *testing.T) {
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

// The checks of ten pipelines share one sandbox. Each gets its turn, and none counts as running while it waits for that.
func TestQueuedFirstCheckStallsAndKeepsItsPosition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := Config{Referee: queuedSamples{}, RefereeQueue: 1, RefereeRuns: 1, Policy: func() *eventv1.Policy { return nil }}
		r := New(cfg, &rulingRecorder{}).Referees
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go r.run(ctx)
		checks := make([]runningCheck, 10)
		reports := make(chan bool, 3*len(checks))
		var pipelines sync.WaitGroup
		for i := range checks {
			c := &checks[i]
			c.First = true
			c.draw = ctx
			c.reportProgress(ctx, reports)
			pipelines.Go(func() { (&sampler{samples: &Samples{referees: r, ctx: ctx}}).ask(ctx, c) })
		}
		running := 0
		expectRunning := func(after time.Duration, want int) {
			t.Helper()
			time.Sleep(after)
			synctest.Wait()
			for len(reports) > 0 {
				if <-reports {
					running++
				} else {
					running--
				}
			}
			if running != want {
				t.Errorf("%d checks count as running, want %d", running, want)
			}
		}
		expectRunning(sample.MaxQueueTime-time.Second, len(checks))
		expectRunning(time.Second, 1)
		pipelines.Wait()
		expectRunning(0, len(checks)) // The sampler ends each run when it receives the answer.
		for _, c := range checks {
			if c.answer.Ruling == nil {
				t.Errorf("got %+v, want a ruling", c.answer)
			}
		}
	})
}
