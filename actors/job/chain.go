package job

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// This file has the decisions of a job that runs in segments; see package segment.

// Chain returns the progress of a job that runs in segments. It is meant for the host, and is not offered to other
// programs.
func (s *State) Chain() segment.Chain {
	if s.chain == nil {
		return segment.Chain{}
	}
	return *s.chain
}

// recordedSpec returns a spec as its job records it. A job runs whole if its input leaves no space for a trailer, or if
// it has an allowance, which would bound the wrong segments instead of the wrong chunks.
func recordedSpec(spec *eventv1.JobSpec, p *eventv1.JobPolicy) *eventv1.JobSpec {
	spec = withOutputLimit(spec, p)
	if segment.Chained(spec) && (hasAllowance(p) || !segment.Fits(spec)) {
		spec = proto.CloneOf(spec)
		spec.SegmentFuel = 0
	}
	return spec
}

// advances reports whether the job waits for its next segment.
func (s *State) advances() bool { return s.chain != nil && s.Phase == Open && !s.Refereeing }

// decideChain handles the commands that concern the chain. ok is false for all others.
func (s *State) decideChain(cmd *eventv1.Command) (facts []events.Fact, ok bool, err error) {
	switch k := cmd.Kind.(type) {
	case *eventv1.Command_RecordSegments:
		facts, err = s.recordSegments(k.RecordSegments, cmd.AtUs)
	case *eventv1.Command_DropSegments:
		facts = s.dropSegments(k.DropSegments)
	case *eventv1.Command_ConfirmSegments:
		c := k.ConfirmSegments
		last := s.Chain().At(c.GetLength() - 1)
		if last.GetEnd() == segment.State && c.Length > s.chain.Confirmed && proto.Equal(last.Output, c.State) && s.Deleted == nil {
			facts = append(facts, s.chain.Confirm(c.Length))
		}
	case *eventv1.Command_DeleteContent:
		if s.chain == nil || s.undelivered != nil || !s.owesCorrection() {
			return nil, false, nil
		}
		facts = s.withdrawForDeletion(cmd.AtUs)
	default:
		return nil, false, nil
	}
	if s.Phase == Absent {
		err = ErrNotFound
	}
	return facts, true, err
}

func (s *State) recordSegments(c *eventv1.RecordSegments, atUs int64) ([]events.Fact, error) {
	if !s.advances() || c.GetSerial() != s.chain.Serial || c.GetIndex() != s.chain.Len() {
		return nil, nil
	}
	if err := checkSegments(c.GetSegments()); err != nil {
		return nil, err
	}
	fact, after := s.chain.Record(c.Segments, c.Diagnosis)
	facts := []events.Fact{fact}
	r := after.Outcome()
	if r == nil && after.Undecided < segment.MaxUndecided {
		return facts, nil
	}
	mayBeForged := after.Len() > 1 || after.Len() == 1 && (r == nil || isSampled(s.Spec))
	if !succeeds(r) && mayBeForged && mayAskReferee(s.Policy) {
		return append(facts, &eventv1.RefereeRequested{Why: "the failure may follow from a wrong state", Failure: true}), nil
	}
	return append(facts, s.ballot(atUs).chainVerdict(after)), nil
}

func checkSegments(segments []*eventv1.Segment) error {
	if n := len(segments); n == 0 || n > segment.MaxBatch {
		return malformed("segments: want 1 to %d, got %d", segment.MaxBatch, n)
	}
	for _, s := range segments {
		switch end := s.GetEnd(); {
		case end < segment.State || end > segment.Undecided || len(segments) > 1 && end != segment.State && end != segment.TooLarge:
			return malformed("segments: the end %d is not allowed here", end)
		case events.CheckEntityID(s.Job) != nil || !isText(s.Detail, MaxText):
			return malformed("segments: each needs the id of its job, and at most %d bytes of detail", MaxText)
		case end == segment.State && !isBlob(s.Output), (end == segment.Result) != isBlob(s.Result):
			return malformed("segments: the state or the result is missing")
		}
	}
	return nil
}

// dropSegments returns to the state before a segment. The pipeline of a verified job has its output already, so the
// referee must compute the right one.
func (s *State) dropSegments(c *eventv1.DropSegments) []events.Fact {
	switch at := s.Chain().At(c.GetIndex()); {
	case at == nil || at.Job != c.GetJob() || s.Deleted != nil:
	case s.Phase == Open && s.Refereeing:
		return []events.Fact{&eventv1.RefereeDecided{Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_SPARED}, s.chain.Drop(c.Index)}
	case s.Phase == Open || s.Phase == DeadLettered:
		return []events.Fact{s.chain.Drop(c.Index)}
	case s.Phase == Verified && !s.Refereeing && !s.Checked():
		return []events.Fact{&eventv1.RefereeRequested{Why: "a segment was wrong", Again: true}}
	}
	return nil
}

// withdrawForDeletion ends the review of a wrong verdict that other pipelines have reused. It could take days, and all
// deletions would wait for it. The deleter repeats its command until it finds the job deleted.
func (s *State) withdrawForDeletion(atUs int64) []events.Fact {
	const why = "a segment was wrong, and the job was deleted before the referee had its result"
	withdrawal := noQuorum(why, atUs)
	withdrawal.Corrects = true
	withdrawal.AwaitsDelivery = true
	return []events.Fact{&eventv1.RefereeDecided{Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_FAILED, Detail: why, Again: true}, withdrawal}
}

// requeuedSegments returns the number of segments that a new round keeps. It computes at least the last one again.
func (s *State) requeuedSegments() uint32 {
	if s.DeadLetter.GetCorrects() { // One of the states is wrong.
		return 0
	}
	n := s.chain.Continuable()
	if s.chain.At(n-1).GetUsed() > s.Spec.FuelLimit {
		n--
	}
	return n
}

func succeeds(r *eventv1.RecordReferee) bool {
	return r.GetStatus() == eventv1.ResultStatus_RESULT_STATUS_OK && r.Misfit == 0
}

// chainVerdict returns the fact that makes a chain's outcome that of its job.
func (b ballot) chainVerdict(c segment.Chain) events.Fact {
	r := c.Outcome()
	if r == nil {
		return &eventv1.JobDeadLettered{Reason: c.LastUndecided.GetReason(), Detail: c.LastUndecided.GetDetail(), AtUs: b.atUs}
	}
	w := voteOf(r)
	if succeeds(r) {
		f := verified(&w, nil, eventv1.VerdictBasis_VERDICT_BASIS_SEGMENTS, b.atUs)
		f.Segmented = true
		return f
	}
	return b.agreedFailure(&w, "the last segment returned", nil)
}

// MayTakeOver reports whether a chain may take over segments of this job, if it trusts their workers.
// [segment.Chain.Inheritance] says which.
func (s *State) MayTakeOver(c segment.Chain) bool {
	return s.chain != nil && s.Deleted == nil && !s.DeadLetter.GetCorrects() &&
		s.Spec.Pool == c.Spec.Pool && sameInput(s.Spec, c.Spec) &&
		(slices.Equal(s.Spec.Module, c.Spec.Module) || segment.HasLessMemory(s.Spec.Module, c.Spec)) &&
		s.Spec.SegmentFuel == c.Spec.SegmentFuel && s.Spec.MaxStateBytes == c.Spec.MaxStateBytes &&
		atLeastAsStrict(s.Policy, c.Policy)
}
