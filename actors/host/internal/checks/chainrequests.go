package checks

import (
	"cmp"
	"context"
	"sync"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/verification/sample"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// chainRequests answers the jobs in segments that ask for the referee, to confirm a failure or to review a verdict.
// Such a check can take hours, so it uses the turns and the budget of samples, and each pipeline has one at a time.
type chainRequests struct {
	referees *Referees

	// ctx ends when run returns. Jobs can be loaded before run is called.
	ctx  context.Context
	stop context.CancelFunc
	wg   sync.WaitGroup

	mu sync.Mutex
	// waiting has an entry for each value of runOf whose goroutine is running. It lists a job once, so the open jobs
	// bound its size.
	waiting map[string][]actors.Referee
	listed  map[string]bool
}

func newChainRequests(referees *Referees) *chainRequests {
	c := &chainRequests{referees: referees, waiting: map[string][]actors.Referee{}, listed: map[string]bool{}}
	c.ctx, c.stop = context.WithCancel(context.Background())
	return c
}

func (c *chainRequests) request(x actors.Referee) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.listed[x.Job] || c.ctx.Err() != nil {
		return
	}
	c.listed[x.Job] = true
	run := runOf(x.Spec)
	waiting, running := c.waiting[run]
	c.waiting[run] = append(waiting, x)
	if !running {
		c.wg.Go(func() {
			for x, ok := c.take(run); ok; x, ok = c.take(run) {
				if !c.answer(x) && ctxtime.Sleep(c.ctx, maxSamplerPause) == nil {
					c.request(x)
				}
			}
		})
	}
}

func (c *chainRequests) take(run string) (x actors.Referee, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.waiting[run]) == 0 || c.ctx.Err() != nil {
		delete(c.waiting, run)
		return x, false
	}
	x = c.waiting[run][0]
	c.waiting[run] = c.waiting[run][1:]
	delete(c.listed, x.Job)
	return x, true
}

// answer returns false if it must be tried again.
func (c *chainRequests) answer(x actors.Referee) bool {
	r := c.referees
	to := actors.JobAddress(x.Job)
	obsolete := func(ctx context.Context) bool {
		state, _, err := r.host.Inspect(ctx, to)
		s, _ := state.(job.State)
		return err == nil && !s.Refereeing || !r.host.Near(to)
	}
	if obsolete(c.ctx) {
		return true
	}
	if _, running := r.chains.Load(x.Job); running { // A sample has found the wrong segment, and computes the rest.
		return false
	}
	ruling := notInTime()
	if r.machines() > 0 && !r.isBrief(&x) {
		wanted, stop := until(c.ctx, obsolete)
		defer stop()
		answer, _ := r.runChain(c.ctx, wanted, x.Job, sample.Request{Spec: x.Spec, Awaited: true})
		if answer.Ruling == nil && answer.Wait <= maxBudgetWait {
			return false
		}
		ruling = cmp.Or(answer.Ruling, ruling)
		r.noteFailure(x, ruling)
		if ruling.Detail == stuckDetail {
			r.failing.Add(runOf(x.Spec), struct{}{})
		}
	}
	_, err := r.host.Perform(c.ctx, to, &eventv1.Command{Kind: &eventv1.Command_RecordReferee{RecordReferee: ruling}})
	return err == nil
}

func (c *chainRequests) run(ctx context.Context) {
	<-ctx.Done()
	c.mu.Lock()
	c.stop()
	c.mu.Unlock()
	c.wg.Wait()
}
