package host

import (
	"context"

	"github.com/shardy-network/orchestrator/actors"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// referees has chunks run, disputed ones first and verdicts that stand last. A full queue answers "no budget": for a dispute a dead
// letter beats a verdict that never comes, and a drawn check is asked for again.
type referees struct {
	host     *Host
	disputes chan actors.Referee
	checks   chan actors.Referee
	reviews  chan actors.Referee // of verdicts that stand
	refuting chan struct{}       // holds a token for each dispute whose parts are looked at
}

const (
	checkQueueSize       = 4096
	maxConcurrentRefutes = 8
)

// Refuter is what a Referee may be besides: who can compute a part of a chunk, and so tell wrong results from those that may be
// right. Nil: the chunk has to be run as a whole. It MUST return soon after ctx has ended, and may be called several times at once.
type Refuter interface {
	Refute(ctx context.Context, spec *eventv1.JobSpec, candidates []actors.Candidate) *eventv1.RecordReferee
}

// Spotter is what a Referee may be besides: who can compute parts of a chunk that a seed draws, and hold them against the accepted
// result.
type Spotter interface {
	// HasSpots tells whether a job's module has such parts.
	HasSpots(ctx context.Context, spec *eventv1.JobSpec) bool
	// Spot answers PART_RIGHT, REFUTED with the candidate's slots, or why it did not look. It never waits for processor time.
	Spot(ctx context.Context, spec *eventv1.JobSpec, accepted actors.Candidate, seed []byte) *eventv1.RecordReferee
}

func newReferees(h *Host, limit int) *referees {
	return &referees{
		host: h, disputes: make(chan actors.Referee, limit), checks: make(chan actors.Referee, checkQueueSize),
		reviews: make(chan actors.Referee, checkQueueSize), refuting: make(chan struct{}, maxConcurrentRefutes),
	}
}

func (r *referees) ask(x actors.Referee) {
	if r.host.cfg.Referee == nil {
		r.record(x.Job, &eventv1.RecordReferee{Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_NO_BUDGET, Detail: "this orchestrator has no referee"})
		return
	}
	queue := r.disputes
	switch {
	case x.Again:
		queue = r.reviews
	case x.Check != nil:
		queue = r.checks
	}
	select {
	case queue <- x:
	default:
		r.record(x.Job, &eventv1.RecordReferee{Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_NO_BUDGET, Detail: "the referee's queue is full"})
	}
}

// room is how many more requests the queue takes.
func (r *referees) room() int { return cap(r.disputes) - len(r.disputes) }

func (r *referees) run() {
	for {
		x, ok := r.next()
		if !ok {
			return
		}
		if !r.host.allowed.stillWanted(&x) || r.refute(x) {
			continue
		}
		verdict := r.decide(&x)
		if r.host.ctx.Err() != nil {
			return // the job asks again when it is reopened
		}
		r.record(x.Job, verdict)
	}
}

// refute has parts of a disputed chunk looked at, beside the runs of others: it may wait for workers. If that decides nothing, the
// request comes back for a run of the whole. It returns false if there is nothing to be refuted, or too much at once.
func (r *referees) refute(x actors.Referee) bool {
	refuter, ok := r.host.cfg.Referee.(Refuter)
	if !ok || len(x.Candidates) < 2 {
		return false
	}
	select {
	case r.refuting <- struct{}{}:
	default:
		return false
	}
	r.host.wg.Go(func() {
		defer func() { <-r.refuting }()
		verdict := refuter.Refute(r.host.ctx, x.Spec, x.Candidates)
		if r.host.ctx.Err() != nil {
			return
		}
		if verdict != nil {
			r.record(x.Job, verdict)
			return
		}
		x.Candidates = nil
		select {
		case r.disputes <- x:
		case <-r.host.ctx.Done():
		}
	})
	return true
}

func (r *referees) decide(x *actors.Referee) *eventv1.RecordReferee {
	if len(x.Spots) > 0 {
		spotter, ok := r.host.cfg.Referee.(Spotter)
		if !ok || len(x.Candidates) != 1 {
			return &eventv1.RecordReferee{Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_FAILED, Detail: "this orchestrator computes no parts"}
		}
		return spotter.Spot(r.host.ctx, x.Spec, x.Candidates[0], x.Spots)
	}
	return r.host.cfg.Referee.Run(r.host.ctx, x.Spec, x.Check != nil || x.Again)
}

func (r *referees) next() (x actors.Referee, ok bool) {
	for _, queue := range []chan actors.Referee{r.disputes, r.checks} {
		select {
		case x = <-queue:
			return x, true
		default:
		}
	}
	select {
	case x = <-r.disputes:
		return x, true
	case x = <-r.checks:
		return x, true
	case x = <-r.reviews:
		return x, true
	case <-r.host.ctx.Done():
		return x, false
	}
}

func (r *referees) record(job string, verdict *eventv1.RecordReferee) {
	r.host.Tell(actors.JobAddress(job), &eventv1.Command{Kind: &eventv1.Command_RecordReferee{RecordReferee: verdict}}, nil)
}
