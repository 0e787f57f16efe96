package gateway

import (
	"context"
	"slices"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/shardy-network/orchestrator/actors/verification/proof"
	"github.com/shardy-network/orchestrator/events/ctxtime"
)

const (
	// heldResultTTL is how long a result waits for Deps.PaidBeforeRestore to succeed. By then, a worker that can
	// request the receipt does so.
	heldResultTTL = time.Minute
	// maxHeldResults limits the memory for those results to about 16 MiB.
	maxHeldResults = 1 << 16
	// maxCheckedResults limits one call of Deps.PaidBeforeRestore, which may be a message to another member.
	maxCheckedResults = 1024
	// heldCheckInterval is the pause between two checks. It is far below the second for which a leaving worker waits
	// for its receipts.
	heldCheckInterval = 50 * time.Millisecond
	// heldDrainTimeout limits how long Drain waits for the held results, whose check may keep failing.
	heldDrainTimeout = time.Second
)

// heldResult is a recorded result whose job may have been paid before a restore.
type heldResult struct {
	proof.Recorded
	worker [32]byte
	until  time.Time
}

// heldResults is the queue of the results that wait for Deps.PaidBeforeRestore. A result that is dropped from it
// still gets its receipt on request. Any goroutine may add results, but only one may remove them.
type heldResults struct {
	mu    sync.Mutex
	queue []heldResult // oldest first; guarded by mu

	warning rate.Sometimes // limits the log entries about failed checks
}

func (h *heldResults) add(r heldResult) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.queue) < maxHeldResults {
		h.queue = append(h.queue, r)
	}
}

// oldest drops the expired results, and returns the first of the others, which remain in the queue.
func (h *heldResults) oldest(now time.Time) []heldResult {
	h.mu.Lock()
	defer h.mu.Unlock()
	for len(h.queue) > 0 && now.After(h.queue[0].until) {
		h.queue = h.queue[1:]
	}
	return h.queue[:min(len(h.queue), maxCheckedResults)]
}

func (h *heldResults) remove(n int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.queue = h.queue[n:]
}

func (h *heldResults) empty() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.queue) == 0
}

// awaitHeldResults waits until all held results have been checked, for at most heldDrainTimeout. Close would drop them.
func (g *Gateway) awaitHeldResults(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, heldDrainTimeout)
	defer cancel()
	for !g.heldResults.empty() {
		if ctxtime.Sleep(ctx, heldCheckInterval) != nil {
			return
		}
	}
}

// checkHeldResults passes the held results on to their receipts, until the gateway is closed.
func (g *Gateway) checkHeldResults() {
	for ctxtime.Sleep(g.ctx, heldCheckInterval) == nil {
		for g.checkOldestResults() == maxCheckedResults {
		}
	}
}

// checkOldestResults queues the receipts for the oldest held results, except for jobs that may have been paid. It returns
// the number of results that it has checked.
func (g *Gateway) checkOldestResults() int {
	results := g.heldResults.oldest(time.Now())
	if len(results) == 0 {
		return 0
	}
	jobs := make([]string, len(results))
	for i, r := range results {
		jobs[i] = r.Job
	}
	paid, err := g.deps.PaidBeforeRestore(g.ctx, jobs)
	if err != nil {
		g.heldResults.warning.Do(func() {
			g.log.Warn("receipts are delayed, because it is unknown which jobs were paid before the restore", "error", err)
		})
		return 0
	}
	for _, r := range results {
		if !slices.Contains(paid, r.Job) {
			g.releaseResult(r)
		}
	}
	g.heldResults.remove(len(results))
	return len(results)
}

// releaseResult queues the receipt for a held result. Its worker may have begun to leave in the meantime.
func (g *Gateway) releaseResult(r heldResult) {
	w := g.lockWorker(r.worker)
	defer w.unlock()
	s := w.session.Load()
	g.queueReceipt(r.worker, s, r.Recorded)
	if s != nil {
		s.work.flushReceiptsIfLeavingLocked()
	}
}
