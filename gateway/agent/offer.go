package agent

import (
	"cmp"
	"time"

	"github.com/shardy-network/orchestrator/gateway/agent/sharing"
	"github.com/shardy-network/orchestrator/gateway/wire"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

const (
	// reviewInterval is the time between two reviews of the credits.
	reviewInterval = 250 * time.Millisecond
	// forgetAfter is how long a worker is idle before it returns to its initial credits, because the
	// next tasks may be much longer than the last.
	forgetAfter = time.Second
)

// creditOffer is the state of one session's credits. taskTable.mu guards all fields.
type creditOffer struct {
	limit      int // the orchestrator's limit; 0 until the worker is admitted
	sent       int // the number in the last Credits message
	turnaround time.Duration
	confirmed  bool        // whether turnaround includes a result's sample
	review     *time.Timer // nil unless a review is scheduled
}

// admit sends the credits after an Admitted message, and returns their number.
func (tt *taskTable) admit(s *session, limit uint32) int {
	tt.mu.Lock()
	defer tt.mu.Unlock()
	s.offer.limit = int(cmp.Or(limit, wire.MaxTokens))
	n := tt.wantedCredits(s)
	tt.sendCredits(s, n)
	tt.unparkAll()
	return n
}

// adaptsCredits reports whether the credits follow the workload. An orchestrator that does not
// support long queues would mistake their delay for a slow machine.
func (s *session) adaptsCredits() bool {
	return s.agent.cfg.Prefetch == 0 && s.limits.GetLongQueues()
}

func (s *session) initialCredits() int {
	return min(s.agent.tasks.runners*cmp.Or(s.agent.cfg.Prefetch, initialPrefetch), s.offer.limit)
}

// wantedCredits returns the number of tasks that the worker should hold now. The caller holds mu.
func (tt *taskTable) wantedCredits(s *session) int {
	if !tt.pause.wantsTasks() {
		return 0
	}
	return min(tt.creditsAlone(s), tt.startLimit())
}

// startLimit returns the number of tasks that run or can start soon, given the worker's other operators and its CPU
// share. The caller holds mu.
func (tt *taskTable) startLimit() int {
	limit := sharing.Unlimited
	if pool := tt.agent.pool; pool != nil {
		limit = pool.member.Limit()
	}
	// An older orchestrator does not know that a queued task waits longer at a lower share.
	run := tt.meter.run.value
	if tt.pause.cpuShare != 0 && tt.agent.cfg.Prefetch == 0 && (run == 0 || run >= sharing.Soon) {
		limit = min(limit, tt.runners)
	}
	return limit
}

// creditsAlone returns the credits for an operator that has the whole worker. The caller holds mu.
func (tt *taskTable) creditsAlone(s *session) int {
	if !s.adaptsCredits() {
		return s.initialCredits()
	}
	w := tt.meter.workload(tt.runners, s.offer.turnaround)
	if !s.offer.confirmed {
		w.turnaround = min(w.turnaround, maxFirstTurnaround)
	}
	// Long tasks that follow short ones must lower the credits before the first of them finishes.
	if len(tt.queue) > 0 && w.run > 0 {
		w.run = max(w.run, time.Since(tt.lastStart))
	}
	return min(w.credits(), s.offer.limit)
}

// adjustCredits sends new credits after a measurement, unless the change is so small that it can
// wait for the next review. The caller holds mu.
func (tt *taskTable) adjustCredits() {
	s := tt.session
	if s == nil || s.offer.limit == 0 {
		return
	}
	n, sent := tt.wantedCredits(s), s.offer.sent
	if n != sent && (s.offer.review == nil || n > sent+sent/2 || n < sent/4 || n == tt.startLimit()) {
		tt.sendCredits(s, n)
	}
}

func (tt *taskTable) applyStartLimit() {
	tt.mu.Lock()
	defer tt.mu.Unlock()
	tt.adjustCredits()
}

// sendCredits sends credits. The caller holds mu, which keeps the messages in order.
func (tt *taskTable) sendCredits(s *session, n int) {
	if tt.draining {
		return
	}
	s.offer.sent = n
	credits := &workerv1.Credits{Credits: uint32(n), CpuShare: tt.pause.cpuShare}
	s.send(&workerv1.FromWorker{Kind: &workerv1.FromWorker_Credits{Credits: credits}})
	tt.scheduleReview(s)
}

// scheduleReview starts the review timer if the credits could become wrong without any event: they
// exceed the initial ones, or an idle worker has yet to return to those. The caller holds mu.
func (tt *taskTable) scheduleReview(s *session) {
	if !tt.pause.wantsTasks() {
		return
	}
	sent, initial := s.offer.sent, min(s.initialCredits(), tt.startLimit())
	if s.offer.review == nil && !tt.draining && (sent > initial || sent < initial && len(tt.byToken) == 0) {
		s.offer.review = time.AfterFunc(reviewInterval, func() { tt.reviewCredits(s) })
	}
}

// reviewCredits updates the credits while no task finishes, because the worker is idle or its tasks
// have become long.
func (tt *taskTable) reviewCredits(s *session) {
	tt.mu.Lock()
	defer tt.mu.Unlock()
	s.offer.review = nil
	if tt.session != s || tt.draining {
		return
	}
	if len(tt.byToken) == 0 && time.Since(tt.meter.lastSettled) >= forgetAfter+s.offer.turnaround {
		tt.meter = workloadMeter{}
	}
	tt.adjustCredits()
	tt.scheduleReview(s)
}
