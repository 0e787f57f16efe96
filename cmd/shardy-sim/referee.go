package main

import (
	"time"

	"github.com/shardy-network/orchestrator/actors"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// These limits are those of the real referee.
const (
	maxDisputes     = 256
	maxChecks       = 4096
	checkOverheadUs = 1000
)

// The referee's rulings. They must not be modified.
var (
	rightRuling = &eventv1.RecordReferee{
		Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_DECIDED, Status: eventv1.ResultStatus_RESULT_STATUS_OK, Output: right, Fuel: 1,
	}
	noBudget = &eventv1.RecordReferee{Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_NO_BUDGET}
)

func recordReferee(ruling *eventv1.RecordReferee) *eventv1.Command {
	return &eventv1.Command{Kind: &eventv1.Command_RecordReferee{RecordReferee: ruling}}
}

// A referee models the queues and the CPU budget of the real one. It is as fast as an honest worker.
// It has either one core with a budget, or trusted workers with one core each.
type referee struct {
	host    *host
	taskUs  int64
	trusted int
	running int
	runs    int

	// Requests of jobs are charged to both budgets, and samples only to the second.
	budget, rest budget
	// Each element begins a run or refuses it.
	disputes, checks, reviews, samples []func()
}

// A budget is a token bucket of CPU time in µs, which a run may overdraw.
type budget struct {
	perMinute, left float64
	atUs            int64
}

// waitUs returns the time until more than reserve is left.
func (b *budget) waitUs(nowUs int64, reserve float64) int64 {
	const minuteUs = 60e6
	b.left = min(b.perMinute, b.left+b.perMinute*float64(nowUs-b.atUs)/minuteUs)
	b.atUs = nowUs
	if b.left > reserve {
		return 0
	}
	return int64((reserve-b.left)/b.perMinute*minuteUs) + 1000
}

func newReferee(h *host, s runSetup, perMinute time.Duration) *referee {
	us := float64(perMinute.Microseconds())
	full := budget{perMinute: us, left: us}
	return &referee{host: h, taskUs: s.task.Microseconds(), trusted: s.referees, budget: full, rest: full}
}

func (r *referee) cores() int { return max(r.trusted, 1) }

// request queues the request of a job.
func (r *referee) request(x actors.Referee) {
	queue := &r.checks
	limit := maxChecks
	switch {
	case x.Again:
		queue = &r.reviews
	case !x.Failure:
		queue = &r.disputes
		limit = maxDisputes
	}
	if len(*queue) >= limit {
		r.host.tell(actors.JobAddress(x.Job), recordReferee(noBudget))
		return
	}
	*queue = append(*queue, func() { r.decide(x) })
	r.serve()
}

// decide lets disputes and voted failures wait for the budget, since the simulated module never fails.
// Reviews must leave a quarter of it.
func (r *referee) decide(x actors.Referee) {
	h := r.host
	to := actors.JobAddress(x.Job)
	if x.Again && r.budget.waitUs(h.nowUs, r.budget.perMinute/4) > 0 {
		h.tell(to, recordReferee(noBudget))
		return
	}
	r.compute(r.budget.waitUs(h.nowUs, 0), func() {
		r.spend(&r.budget, r.taskUs)
		r.spend(&r.rest, r.taskUs)
		h.tell(to, recordReferee(rightRuling))
	})
}

// sample queues a check for a sample that has recently used the given CPU time. It later calls done
// with 0 if it has computed the chunk, and otherwise with the time until the budget allows that.
func (r *referee) sample(usedUs float64, begins func(), done func(waitUs int64)) {
	r.samples = append(r.samples, func() {
		reserve := r.rest.perMinute * usedUs / (usedUs + r.rest.perMinute)
		if wait := r.rest.waitUs(r.host.nowUs, reserve); wait > 0 {
			r.host.schedule(0, func() { done(wait) })
			return
		}
		begins()
		r.compute(0, func() {
			r.spend(&r.rest, r.taskUs+checkOverheadUs)
			done(0)
		})
	})
	r.serve()
}

func (r *referee) spend(b *budget, us int64) {
	if r.trusted == 0 {
		b.waitUs(r.host.nowUs, 0)
		b.left -= float64(us)
	}
}

func (r *referee) compute(afterUs int64, done func()) {
	r.running++
	r.runs++
	r.host.schedule(afterUs+r.taskUs, func() {
		done()
		r.running--
		r.serve()
	})
}

// serve gives each free core the most urgent request. Reviews and samples have the same priority.
func (r *referee) serve() {
	for r.running < r.cores() {
		var queue *[]func()
		switch {
		case len(r.disputes) > 0:
			queue = &r.disputes
		case len(r.checks) > 0:
			queue = &r.checks
		case len(r.reviews) > 0 && (len(r.samples) == 0 || r.host.rng.IntN(2) == 0):
			queue = &r.reviews
		case len(r.samples) > 0:
			queue = &r.samples
		default:
			return
		}
		begin := (*queue)[0]
		*queue = (*queue)[1:]
		begin()
	}
}
