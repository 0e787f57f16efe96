package referee

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/shardy-network/orchestrator/actors/host/stored"
	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/actors/verification/sample"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/framing"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// checkOverhead is charged for the orchestrator's own work on a check, which exceeds that of a tiny chunk.
const checkOverhead = time.Millisecond

// storeTimeout limits the storing of an early result. If it fails, the chunk is computed again.
const storeTimeout = 10 * time.Second

// Machines returns the number of machines that compute for the referee, including this one if it has a budget.
func (r *Referee) Machines() int {
	if r.budget.perMinute() > 0 {
		return len(r.jobs.trusted) + 1
	}
	return len(r.jobs.trusted)
}

// RunSample computes a chunk for a pipeline's sample, within the budget of samples. It does
// not wait for the budget. It stops when wanted ends, but first finishes compiling the module, unless
// ctx ends too. Otherwise a large module would never be ready for pipelines that are short.
func (r *Referee) RunSample(ctx, wanted context.Context, q sample.Request) sample.Answer {
	if r.jobs.hasTrustedWorker(q.Spec) {
		r.announce(ctx, q)
		run := func() *eventv1.RecordReferee { return r.jobs.runOnTrustedWorker(wanted, q.Spec, timeLimitOf(q)) }
		if a := stored.Answer(wanted, r.blobs, q, run); a.Ruling != nil {
			return a
		}
	}
	box, limit := r.longBox, r.longRun(q.Spec)
	if !q.Long {
		box, limit = r.box, r.shortRun
		r.sandboxMu.Lock()
		defer r.sandboxMu.Unlock()
	}
	wait, spend := r.waitFor(q)
	if wait > 0 || wanted.Err() != nil {
		return q.Later(wait)
	}
	release, ok := r.memoryForSample(ctx, wanted, q)
	if !ok {
		q.Long = true // Only the long sandbox waits for memory.
		return q.Later(0)
	}
	defer release()
	box = r.sandboxFor(q, box)
	a, err := r.runSample(ctx, wanted, box, q, limit, func(loadTime time.Duration) time.Duration { return r.graceFor(q, loadTime) })
	if !q.Long && errors.Is(err, sandbox.ErrTimeout) {
		_, spend = r.longBudget.forSample(q.Used)
		a.Ruling = nil
		a.Long = true
	}
	spend(a.Used)
	return a
}

// timeLimitOf returns the limit for a trusted worker. A segment with a large state can last for a day, and one after a
// state that was too large is the whole rest of its chunk.
func timeLimitOf(q sample.Request) timeLimit {
	if q.Trailer.MinLength == framing.Endless || q.Trailer.MaxBytes > segment.SmallStateBytes {
		return byFuel
	}
	return byPolicy
}

// fasterAfter is the fuel, about a minute, after which a chunk is worth a second compilation.
const fasterAfter = 6 * longFuel

// sandboxFor returns the sandbox that computes a request for a caller that has acquired box. Checks begin on wazero,
// which compiles sooner. A chunk that turns out to be long continues on the engine of the fastest workers, because
// its run waits for the check. Admission has tried only wazero, so a module that fails to load stays there.
func (r *Referee) sandboxFor(q sample.Request, box *sandbox.Sandbox) *sandbox.Sandbox {
	if q.Trailer.Used < fasterAfter || r.loadFailed.Contains(string(q.Spec.Module)) {
		return box
	}
	return cmp.Or(r.faster[box], box)
}

// waitFor returns the time until a request may run, and the function that pays for its run.
func (r *Referee) waitFor(q sample.Request) (wait time.Duration, spend func(time.Duration)) {
	budget := r.budget
	if q.Long {
		budget = r.longBudget
	}
	wait, spend = budget.forSample(q.Used)
	if q.Overdraws && wait > 0 && wait < never {
		return 0, budget.rest.spend // That debt delays no dispute.
	}
	return wait, spend
}

// announce calls q.Begins, except for a GPU kernel, which may take a thousand times as long on a CPU.
func (r *Referee) announce(ctx context.Context, q sample.Request) {
	if q.Begins != nil && !r.kindOf(ctx, q.Spec).kernel {
		q.Begins()
	}
}

// runSample computes a chunk in a sandbox that no one else uses meanwhile. It also returns the run's error.
func (r *Referee) runSample(
	ctx, wanted context.Context, box *sandbox.Sandbox, q sample.Request, limit time.Duration,
	grace func(loadTime time.Duration) time.Duration,
) (a sample.Answer, err error) {
	r.announce(ctx, q)
	began := time.Now()
	before := box.TimeUsed()
	var res result
	err = r.loadModule(ctx, box, q.Spec)
	loadTime := box.TimeUsed() - before
	if err == nil {
		running, stop := withGrace(ctx, wanted, grace(loadTime))
		defer stop()
		res, err = r.compute(running, box, q, limit)
	} else if ctx.Err() == nil {
		r.loadFailed.Add(string(q.Spec.GetModule()), struct{}{})
	}
	a.Used = box.TimeUsed() - before + checkOverhead
	a.Delayed = max(time.Since(began)-a.Used, 0)
	a.Long = a.Used-loadTime >= r.shortRun || q.Long && err != nil
	if err != nil && (wanted.Err() != nil || ctx.Err() != nil) {
		return a, err
	}
	a.Ruling = newRuling(res, err)
	if err != nil {
		return a, err
	}
	if q.Input != nil {
		a.Output = res.output
		return a, nil
	}
	defer res.release()
	if a.Ruling.Output.Size <= stored.SmallBytes { // Nobody would release a file.
		a.Store = r.storeLater(ctx, res)
	}
	if !q.Early && string(a.Ruling.Output.Sha256) != string(q.Accepted.GetSha256()) {
		a.Ruling = newRuling(res, r.store(ctx, res))
	}
	return a, nil
}

// storeLater returns a function that stores an output, and that may be called long after the run.
func (r *Referee) storeLater(ctx context.Context, res result) func() error {
	return func() error {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), storeTimeout)
		defer cancel()
		return r.store(ctx, res)
	}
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
