package referee

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/shardy-network/orchestrator/actors/x/sample"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
)

// checkOverhead is charged for the orchestrator's own work on a check, which exceeds that of a tiny chunk.
const checkOverhead = time.Millisecond

// Machines returns the number of machines that compute for the referee, including this one if it has a budget.
func (r *Referee) Machines() int {
	if r.budget.perMinute() > 0 {
		return len(r.jobs.trusted) + 1
	}
	return len(r.jobs.trusted)
}

// RunSample computes a chunk for a pipeline's sample, with the CPU time that other runs leave. It does
// not wait for the budget. It stops when wanted ends, but first finishes compiling the module, unless
// ctx ends too. Otherwise a large module would never be ready for pipelines that are short.
func (r *Referee) RunSample(ctx, wanted context.Context, q sample.Request) sample.Answer {
	if ruling := r.jobs.runOnTrustedWorker(wanted, q.Spec); ruling != nil {
		return sample.Answer{Ruling: ruling}
	}
	box, budget := r.longBox, r.longBudget.rest
	limit := r.longRun()
	if !q.Long {
		box, budget = r.box, r.budget.rest
		limit = r.shortRun
		r.sandboxMu.Lock()
		defer r.sandboxMu.Unlock()
	}
	if wait := budget.delay(time.Now(), budget.reserveFor(q.Used)); wait > 0 || wanted.Err() != nil {
		return sample.Answer{Wait: wait, Long: q.Long}
	}

	began := time.Now()
	before := box.TimeUsed()
	var res sandbox.Result
	err := r.loadModule(ctx, box, q.Spec)
	if err == nil {
		running, stop := withGrace(ctx, wanted, r.graceFor(q, box.TimeUsed()-before))
		defer stop()
		res, err = r.compute(running, box, q.Spec, limit)
	}
	a := sample.Answer{Used: box.TimeUsed() - before + checkOverhead}
	a.Delayed = max(time.Since(began)-a.Used, 0)
	if !q.Long && errors.Is(err, sandbox.ErrTimeout) {
		r.longBudget.rest.spend(a.Used)
		a.Long = true
		return a
	}
	budget.spend(a.Used)
	a.Long = q.Long && (err != nil || a.Used >= r.shortRun)
	if wanted.Err() != nil {
		return a
	}
	a.Ruling = newRuling(q.Spec, res, err)
	if err == nil && string(a.Ruling.Output.Sha256) != string(q.Accepted.GetSha256()) {
		if err := r.store(ctx, res); err != nil {
			a.Ruling = newRuling(q.Spec, res, err)
		}
	}
	return a
}

// graceFor returns how long a run continues when it is no longer wanted. Stopping it discards the compiled module, so
// finishing it is cheaper for as long as a compilation takes. A long run has no grace, because it is also stopped for
// disputes. For a short run, the caller holds r.sandboxMu.
func (r *Referee) graceFor(q sample.Request, loadTime time.Duration) time.Duration {
	if q.Long {
		return 0
	}
	r.loadTime = cmp.Or(loadTime, r.loadTime)
	return r.loadTime
}

// withGrace returns a context that ends with ctx, or some time after wanted. It has already ended if wanted has.
func withGrace(ctx, wanted context.Context, grace time.Duration) (context.Context, func()) {
	if wanted.Err() != nil {
		return wanted, func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	unregister := context.AfterFunc(wanted, func() { time.AfterFunc(grace, cancel) })
	return ctx, func() {
		unregister()
		cancel()
	}
}
