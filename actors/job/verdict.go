package job

import (
	"fmt"

	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/actors/verification/quorum"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Tally counts the votes of the round's current results. When a wave has closed, the verdict is
// derived from this count.
func (s State) Tally() quorum.Verdict { return s.round().tally(s.Spec, s.Policy) }

// A ballot decides what follows from the votes of a round whose slots have all closed. It holds the inputs of
// that decision, which do not include the job's phase or its requests to the referee.
type ballot struct {
	round  round
	spec   *eventv1.JobSpec
	policy *eventv1.JobPolicy
	atUs   int64 // the time of the command, which a verdict records

	fuelThreshold uint64 // see RecordReplica.fuel_threshold
}

func (s *State) ballot(atUs int64) ballot {
	return ballot{round: s.round(), spec: s.Spec, policy: s.Policy, atUs: atUs}
}

// conclude appends the facts that follow when a wave has closed: a verdict, a dead letter, another
// wave or a request to the referee.
func (b ballot) conclude(facts []events.Fact, draw *eventv1.Draw) []events.Fact {
	if b.round.waveLost() {
		// A wave for which no worker was eligible says nothing against the job, so its earlier results still count.
		stranded := b.round.lacksEligibleWorker() && b.round.hasResult()
		if !stranded && !b.lostOnlyAddedVote() {
			return append(facts, b.afterLostWave())
		}
	}
	if kindOf(b.spec) == eventv1.JobKind_JOB_KIND_LITE_TEST {
		return append(facts, b.ringerVerdict())
	}
	v := b.round.tally(b.spec, b.policy)
	if alone := b.acceptsAlone(&v, draw); alone || v.Winner() != nil {
		basis := quorumBasis(&v)
		if alone {
			basis = eventv1.VerdictBasis_VERDICT_BASIS_KNOWN_WORKER
		}
		return append(facts, b.verdictOrCheck(&v, basis, draw))
	}
	why := fmt.Sprintf("lead %d of %d", v.Lead, v.Rule.Margin)
	if v.Rule.Margin > b.policy.GetMargin() {
		why += ", because the segment has changed hands"
	}
	if v.Mismatch() {
		facts = append(facts, &eventv1.ConsensusMismatch{Wave: b.round.wave, Votes: recordedVotes(v.Votes)})
		why = "results differ: " + why
	}
	switch {
	case v.Outcome == quorum.Exhausted:
		why = fmt.Sprintf("%s at the cap of %d replicas", why, v.Rule.MaxReplicas)
	case b.round.lacksEligibleWorker():
		// No connected worker is eligible. The wording is recorded in a fact and must not change.
		why += ", and nobody who is connected may take another replica"
	default:
		return append(facts, &eventv1.WaveOpened{
			Wave:      b.round.wave + 1,
			FirstSlot: b.round.nextSlot(),
			Slots:     v.Need,
			Why:       why,
		})
	}
	if !mayAskReferee(b.policy) {
		return append(facts, noQuorum(why, b.atUs))
	}
	return append(facts, &eventv1.RefereeRequested{Why: why})
}

// verdictOrCheck returns the fact for votes that are decisive: the outcome, or a request to check
// it first.
func (b ballot) verdictOrCheck(v *quorum.Verdict, basis eventv1.VerdictBasis, draw *eventv1.Draw) events.Fact {
	check, often := b.drawCheck(v, draw)
	w := &v.Votes[0]
	switch {
	case check != nil:
		return check
	case v.Outcome == quorum.Failed && b.checksFailures(w.Status):
		return &eventv1.RefereeRequested{Why: "the votes say that the module fails", Failure: true}
	case v.Outcome == quorum.Failed:
		return b.votedFailure(v)
	case b.fuelThreshold > 0 && w.Fuel >= b.fuelThreshold && mayAskReferee(b.policy):
		return &eventv1.RefereeRequested{
			Why:       "the pipeline's other results do not make the claimed fuel plausible",
			FuelClaim: true,
			Backing:   draw.GetBacking(),
			Draw:      draw,
		}
	}
	fact := verified(w, v.Contradicted(), basis, b.atUs)
	fact.CheckedPerMillion = often
	fact.Backing = draw.GetBacking()
	return fact
}

// votedFailure returns the dead letter for votes which have decided that the module fails.
func (b ballot) votedFailure(v *quorum.Verdict) events.Fact {
	w := &v.Votes[0]
	return b.agreedFailure(w, agreeingText(w.Slots), v.Contradicted())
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
func (b ballot) ringerVerdict() events.Fact {
	var answer [32]byte
	copy(answer[:], b.spec.KnownChecksum)
	right, wrong := b.round.partitionSlots(answer)
	if len(right) == 0 {
		return &eventv1.JobDeadLettered{
			Reason: eventv1.DeadLetterReason_DEAD_LETTER_REASON_RINGER_FAILED,
			Detail: "the answer is not the known one", Contradicted: wrong, AtUs: b.atUs,
		}
	}
	r := &b.round.slot(right[0]).Result
	return &eventv1.TaskVerified{
		Checksum: r.Checksum[:], Output: r.Output, Fuel: r.Fuel, Agreeing: right, Contradicted: wrong,
		Basis: eventv1.VerdictBasis_VERDICT_BASIS_KNOWN_ANSWER, AtUs: b.atUs,
	}
}

func verified(w *quorum.Vote, contradicted []uint32, basis eventv1.VerdictBasis, atUs int64) *eventv1.TaskVerified {
	return &eventv1.TaskVerified{
		Checksum: w.Checksum[:], Output: w.Output, Fuel: w.Fuel, Agreeing: w.Slots, Contradicted: contradicted,
		Basis: basis, AtUs: atUs,
	}
}

// agreedFailure returns the dead letter for a job whose module fails or whose output violates the
// spec. subject starts the description of a violation; see violationText.
func (b ballot) agreedFailure(w *quorum.Vote, subject string, contradicted []uint32) events.Fact {
	detail := "the module fails the same way everywhere"
	outOfFuel := w.Status == eventv1.ResultStatus_RESULT_STATUS_OUT_OF_FUEL
	switch {
	case w.Misfit != 0:
		detail = violationText(subject, w.Misfit, w.Output, b.spec.GetOutput())
	case outOfFuel && segment.Chained(b.spec):
		detail = "the chunk has reached its time limit, and can continue with a higher one"
	case outOfFuel && b.spec.GetSegment() != nil:
		detail = "the segment has reached its fuel limit"
	}
	return &eventv1.JobDeadLettered{
		Reason: eventv1.DeadLetterReason_DEAD_LETTER_REASON_JOB_FAILED,
		Detail: detail, Status: w.Status, Misfit: w.Misfit,
		Agreeing: w.Slots, Contradicted: contradicted, AtUs: b.atUs,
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
