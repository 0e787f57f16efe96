package job

import (
	"fmt"
	"slices"

	"github.com/shardy-network/orchestrator/actors/quorum"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// results appends the round's results to buf and counts its failed slots.
func (s *State) results(buf []quorum.Result) (results []quorum.Result, failed int) {
	for i := range s.Slots {
		switch s.Slots[i].Phase {
		case SlotReturned:
			buf = append(buf, s.Slots[i].Result)
		case SlotFailed:
			failed++
		}
	}
	return buf, failed
}

// Tally counts the votes of the round's current results. When a wave has closed, the verdict is
// derived from this count.
func (s State) Tally() quorum.Verdict {
	var buf [8]quorum.Result
	results, failed := s.results(buf[:0])
	return quorum.Decide(results, failed, quorum.Rule{Margin: s.Policy.GetMargin(), MaxReplicas: s.Policy.GetMaxReplicas()})
}

// conclude appends the facts that follow when a wave has closed: a verdict, a dead letter, another
// wave or a request to the referee.
func (s State) conclude(facts []events.Fact, draw *eventv1.Draw, atUs int64) []events.Fact {
	if s.waveLost() && !(s.lacksEligibleWorker() && s.hasResult()) {
		return append(facts, s.afterLostWave(atUs))
	}
	if s.kind() == eventv1.JobKind_JOB_KIND_LITE_TEST {
		return append(facts, s.ringerVerdict(atUs))
	}
	v := s.Tally()
	if alone := s.acceptsAlone(&v, draw); alone || v.Winner() != nil {
		basis := quorumBasis(&v)
		if alone {
			basis = eventv1.VerdictBasis_VERDICT_BASIS_KNOWN_WORKER
		}
		return append(facts, s.verdictOrCheck(&v, basis, draw, atUs))
	}
	why := fmt.Sprintf("lead %d of %d", v.Lead, v.Rule.Margin)
	if v.Mismatch() {
		facts = append(facts, &eventv1.ConsensusMismatch{Wave: s.Wave, Votes: recordedVotes(v.Votes)})
		why = "results differ: " + why
	}
	switch {
	case v.Outcome == quorum.Exhausted:
		why = fmt.Sprintf("%s at the cap of %d replicas", why, v.Rule.MaxReplicas)
	case s.lacksEligibleWorker():
		// No connected worker is eligible. The wording is recorded in a fact and must not change.
		why += ", and nobody who is connected may take another replica"
	default:
		return append(facts, &eventv1.WaveOpened{Wave: s.Wave + 1, FirstSlot: s.nextSlot(), Slots: v.Need, Why: why})
	}
	if s.Policy.Referee == eventv1.RefereeMode_REFEREE_MODE_NEVER {
		return append(facts, noQuorum(why, atUs))
	}
	return append(facts, &eventv1.RefereeRequested{Why: why})
}

// verdictOrCheck returns the fact for votes that are decisive: the outcome, or a request to check
// it first.
func (s *State) verdictOrCheck(v *quorum.Verdict, basis eventv1.VerdictBasis, draw *eventv1.Draw, atUs int64) events.Fact {
	check, often := s.drawCheck(v, draw)
	w := &v.Votes[0]
	switch {
	case check != nil:
		return check
	case v.Outcome == quorum.Failed && s.checksFailures():
		return &eventv1.RefereeRequested{Why: "the votes say that the module fails", Failure: true}
	case v.Outcome == quorum.Failed:
		return s.votedFailure(v, atUs)
	}
	fact := verified(w, v.Contradicted(), basis, atUs)
	fact.CheckedPerMillion, fact.Backing = often, draw.GetBacking()
	return fact
}

// votedFailure returns the dead letter for votes which have decided that the module fails.
func (s *State) votedFailure(v *quorum.Verdict, atUs int64) events.Fact {
	w := &v.Votes[0]
	return s.agreedFailure(w, agreeingText(w.Slots), v.Contradicted(), atUs)
}

// lacksEligibleWorker reports whether a slot of the wave was abandoned because no worker was
// eligible, and none of its rivals returned a result. Another wave would then find no worker either.
func (s *State) lacksEligibleWorker() bool {
	for n := s.WaveFirst; n < s.nextSlot(); n++ {
		if s.slot(n).Failure != eventv1.SlotFailure_SLOT_FAILURE_NO_ELIGIBLE_WORKER {
			continue
		}
		if _, lost := s.VoteLost(n); lost {
			return true
		}
	}
	return false
}

// hasResult reports whether any slot of the round returned a result.
func (s *State) hasResult() bool {
	return slices.ContainsFunc(s.Slots, func(slot Slot) bool { return slot.Phase == SlotReturned })
}

// quorumBasis distinguishes a verdict on which several identity groups agree from one that has a
// single group behind it.
func quorumBasis(v *quorum.Verdict) eventv1.VerdictBasis {
	if v.Votes[0].Groups == 1 {
		return eventv1.VerdictBasis_VERDICT_BASIS_SINGLE
	}
	return eventv1.VerdictBasis_VERDICT_BASIS_QUORUM
}

// ringerVerdict compares the results of a ringer (a job of kind lite_test) with its known answer.
func (s *State) ringerVerdict(atUs int64) events.Fact {
	var answer [32]byte
	copy(answer[:], s.Spec.KnownChecksum)
	right, wrong := s.partitionSlots(answer)
	if len(right) == 0 {
		return &eventv1.JobDeadLettered{
			Reason: eventv1.DeadLetterReason_DEAD_LETTER_REASON_RINGER_FAILED,
			Detail: "the answer is not the known one", Contradicted: wrong, AtUs: atUs,
		}
	}
	r := &s.slot(right[0]).Result
	return &eventv1.TaskVerified{
		Checksum: r.Checksum[:], Output: r.Output, Fuel: r.Fuel, Agreeing: right, Contradicted: wrong,
		Basis: eventv1.VerdictBasis_VERDICT_BASIS_KNOWN_ANSWER, AtUs: atUs,
	}
}

// partitionSlots splits the round's returned slots by whether their result has this checksum.
func (s *State) partitionSlots(checksum [32]byte) (same, other []uint32) {
	for i := range s.Slots {
		if s.Slots[i].Phase != SlotReturned {
			continue
		}
		if s.Slots[i].Result.Checksum == checksum {
			same = append(same, s.First+uint32(i))
		} else {
			other = append(other, s.First+uint32(i))
		}
	}
	return same, other
}

func verified(w *quorum.Vote, contradicted []uint32, basis eventv1.VerdictBasis, atUs int64) *eventv1.TaskVerified {
	return &eventv1.TaskVerified{
		Checksum: w.Checksum[:], Output: w.Output, Fuel: w.Fuel, Agreeing: w.Slots, Contradicted: contradicted,
		Basis: basis, AtUs: atUs,
	}
}

// agreedFailure returns the dead letter for a job whose module fails or whose output violates the
// spec. subject starts the description of a violation; see violationText.
func (s *State) agreedFailure(w *quorum.Vote, subject string, contradicted []uint32, atUs int64) events.Fact {
	detail := "the module fails the same way everywhere"
	if w.Misfit != 0 {
		detail = violationText(subject, w.Misfit, w.Output, s.Spec.GetOutput())
	}
	return &eventv1.JobDeadLettered{
		Reason: eventv1.DeadLetterReason_DEAD_LETTER_REASON_JOB_FAILED,
		Detail: detail, Status: w.Status, Misfit: w.Misfit,
		Agreeing: w.Slots, Contradicted: contradicted, AtUs: atUs,
	}
}

func agreeingText(slots []uint32) string {
	if len(slots) == 1 {
		return "1 replica returned"
	}
	return fmt.Sprintf("%d replicas agree on", len(slots))
}

func noQuorum(detail string, atUs int64) *eventv1.JobDeadLettered {
	return &eventv1.JobDeadLettered{
		Reason: eventv1.DeadLetterReason_DEAD_LETTER_REASON_NO_QUORUM, Detail: detail, AtUs: atUs,
	}
}

func recordedVotes(votes []quorum.Vote) []*eventv1.Vote {
	out := make([]*eventv1.Vote, len(votes))
	for i := range votes {
		v := &votes[i]
		out[i] = &eventv1.Vote{Checksum: v.Checksum[:], Status: v.Status, Slots: v.Slots, Groups: v.Groups, Misfit: v.Misfit}
	}
	return out
}
