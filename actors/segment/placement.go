package segment

import (
	"bytes"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/verification/quorum"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// This file chooses the workers of a segment. Colluders spoil a chunk if they hold all replicas of any one segment, so
// every draw is a risk, and the same workers continue.
//
// A worker that drops out, in whatever way, is replaced alone. If its partners were drawn again too, a colluder could
// get rid of an honest one by leaving. But colluders who never leave would then collect the replicas one by one, so all
// are drawn again after several replacements. Those draws have a third replica, which makes each far less risky.
// The risks still add up, so a chunk with very many draws gets a fourth.

const (
	// redrawAfter is the number of replacements after which all workers are drawn again.
	redrawAfter = 2
	// A chunk gets a third replica after redrawAfter replacements, or after one that comes so early that as many are
	// likely within its fuel limit. It gets a fourth after fourthAfter.
	fourthAfter  = 12
	mostReplicas = 4
	// retryFactor multiplies the number of replacements that are needed for that, whenever the fleet had too few workers.
	retryFactor = 8
	// historyLength is the number of segments after which the counts start again. It bounds the cost of Place.
	historyLength = 1024
)

// A team is the state of the placement rule between two segments.
type team struct {
	workers  []*eventv1.Party // those that should continue, longest serving first
	replaced int              // the replacements since all were drawn
	total    int              // all replacements
	retryAt  int              // the least total at which the policy may be raised
	replicas int              // the number that the chunk should have, if its policy allows that
}

// Place returns the workers that should compute the next segment, and the policy of its job.
func (c Chain) Place() (workers []*eventv1.Party, policy *eventv1.JobPolicy) {
	first := (max(c.Len(), 1) - 1) / historyLength * historyLength
	t := team{replicas: 2}
	if first > 0 {
		t.replicas = min(max(len(c.At(first).GetWorkers()), t.replicas), mostReplicas)
	}
	for _, s := range c.Segments[first:] {
		t.follow(s, c.Spec.GetFuelLimit())
		size := max(voters(c.Policy), allowed(c.Policy, t.replicas))
		t.workers = t.workers[:min(len(t.workers), size)] // A dispute adds voters.
	}
	if c.Redraw {
		t.workers = nil
	}
	if c.lacksWorkers() {
		return t.workers, c.Policy
	}
	return t.workers, raise(c.Policy, uint32(allowed(c.Policy, t.replicas)))
}

// lacksWorkers reports whether the last attempts may have failed for lack of a further worker, which must not fail the
// chunk. A dispute does not count, because colluders could cause one to get rid of the added replicas.
func (c Chain) lacksWorkers() bool {
	if c.Undecided == 0 || c.LastUndecided.Disputed {
		return false
	}
	return c.LastUndecided.Reason == eventv1.DeadLetterReason_DEAD_LETTER_REASON_NO_QUORUM || c.Undecided >= MaxUndecided-1
}

// follow updates the team after a segment.
func (t *team) follow(s *eventv1.Segment, fuelLimit uint64) {
	asked := len(t.workers)
	t.workers = slices.DeleteFunc(t.workers, func(w *eventv1.Party) bool { return !slices.ContainsFunc(s.Workers, hasKeyOf(w)) })
	lost := asked - len(t.workers)
	t.total += lost
	t.replaced += lost
	if len(t.workers) == 0 {
		t.replaced = 0
	}
	for _, w := range s.Workers {
		if i := slices.IndexFunc(t.workers, hasKeyOf(w)); i >= 0 {
			t.workers[i] = w // Its group may have changed.
		} else {
			t.workers = append(t.workers, w)
		}
	}
	if lost > 0 && s.Output.GetSize() > SmallStateBytes { // Its job has already looked for a third worker; see Margin.
		t.replicas = max(t.replicas, 3)
	}
	switch found := max(len(s.Workers), 2); {
	case found < t.replicas && !s.Disputed:
		t.replicas = found
		t.retryAt = retryFactor * max(t.total, 1)
	case t.total < t.retryAt:
	case t.total >= fourthAfter:
		t.replicas = mostReplicas
	case t.total >= redrawAfter, lost > 0 && s.Used <= fuelLimit/redrawAfter:
		t.replicas = max(t.replicas, 3)
	}
	if t.replaced >= redrawAfter {
		t.workers = nil
	}
}

// Margin returns the lead that decides a job with the given results, provided that the fleet has enough workers.
//
// A segment with a large state lasts for so long that it often changes hands, and its chunk has few segments. A replica
// that is added to the next one would thus come too late for most draws. Two workers therefore decide such a segment
// only if both were asked to continue. Otherwise a third must agree, which then stays with the chunk.
func Margin(spec *eventv1.JobSpec, p *eventv1.JobPolicy, results []quorum.Result) uint32 {
	asked := spec.GetSegment().GetWorkers()
	if !HasLargeState(spec) || len(asked) == 0 || p.GetMargin() != 2 || p.MaxReplicas <= 2 {
		return p.GetMargin()
	}
	for i := range results {
		if !slices.ContainsFunc(asked, hasKeyOf(&eventv1.Party{Worker: results[i].Worker})) {
			return 3
		}
	}
	return 2
}

func hasKeyOf(w *eventv1.Party) func(*eventv1.Party) bool {
	return func(o *eventv1.Party) bool { return bytes.Equal(o.GetWorker(), w.GetWorker()) }
}

// voters returns the number of workers that compute a job without a dispute.
func voters(p *eventv1.JobPolicy) int {
	if p.GetInTurn() {
		return int(p.GetMargin())
	}
	return int(max(p.GetRedundancy(), p.GetMargin()))
}

// allowed returns as many of the wanted replicas as a policy allows. One that compares no results stays as it is.
func allowed(p *eventv1.JobPolicy, wanted int) int {
	if voters(p) < 2 {
		return 1
	}
	return min(wanted, int(p.MaxReplicas))
}

// raise returns the policy with at least so many replicas. The margin rises with each beyond the second. Otherwise two
// colluders could contradict the third worker, and would win with one more draw.
func raise(p *eventv1.JobPolicy, replicas uint32) *eventv1.JobPolicy {
	if replicas <= 2 || p.Margin >= replicas {
		return p
	}
	p = proto.CloneOf(p)
	p.Redundancy = max(p.Redundancy, replicas)
	p.Margin = min(p.Margin+replicas-2, replicas)
	return p
}
