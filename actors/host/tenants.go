package host

import (
	"context"
	"slices"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/dispatch"
	"github.com/shardy-network/orchestrator/events/ctxtime"
)

// A matcherUpdate is a message to the dispatcher that may let it place further slots.
type matcherUpdate func(*dispatch.Matcher)

// SetTenantWeight calls [dispatch.Matcher.SetWeight]. It does not block.
func (h *Host) SetTenantWeight(name string, weight uint32) {
	h.toDispatcher(matcherUpdate(func(m *dispatch.Matcher) { m.SetWeight(name, weight) }))
}

// SuspendTenant calls [dispatch.Matcher.Suspend]. It does not block.
func (h *Host) SuspendTenant(name, reason string) {
	h.toDispatcher(matcherUpdate(func(m *dispatch.Matcher) { m.Suspend(name, reason) }))
}

// PauseDispatch calls [dispatch.Matcher.Pause]. It does not block.
func (h *Host) PauseDispatch(reason string) {
	h.toDispatcher(matcherUpdate(func(m *dispatch.Matcher) { m.Pause(reason) }))
}

// checkWaitEvery is the interval at which a pipeline that waits for its tenant's quota checks that it still has to.
const checkWaitEvery = 250 * time.Millisecond

// admit waits until the tenant's quota allows some of the jobs, and returns their number. It returns 0 if the jobs are
// no longer to be submitted by this process.
func (c *chunkRunner) admit(x actors.SubmitChunks, jobs []string) (n int, release func()) {
	h := c.host
	if h.cfg.AdmitChunks == nil {
		return len(jobs), func() {}
	}
	ctx, cancel := context.WithCancel(h.ctx)
	defer cancel()
	go func() {
		for ctxtime.Sleep(ctx, checkWaitEvery) == nil {
			// The next owner of a shard repeats the effects of its pipelines.
			if c.dropCancelled(x.Pipeline) || h.clustered() && !h.Near(actors.PipelineAddress(x.Pipeline)) {
				cancel()
			}
		}
	}()
	n, release, err := h.cfg.AdmitChunks(ctx, x.Spec.Tenant, jobs)
	if err != nil {
		return 0, nil
	}
	return n, release
}

// dropCancelled reports whether the pipeline has stopped since its current effect was queued. It then removes the
// submissions that are queued before the cancellation of its jobs, because they would wait too.
func (c *chunkRunner) dropCancelled(pipeline string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	list := c.waiting[pipeline]
	i := slices.IndexFunc(list, func(x actors.Effect) bool { _, ok := x.(actors.CancelChunks); return ok })
	if i < 0 {
		return false
	}
	before := slices.DeleteFunc(list[:i:i], func(x actors.Effect) bool { _, ok := x.(actors.SubmitChunks); return ok })
	c.waiting[pipeline] = append(before, list[i:]...)
	return true
}
