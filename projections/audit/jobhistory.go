package audit

import (
	"fmt"
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/verification/quorum"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// jobHistory holds the inputs and the verdicts recorded in a job's own stream.
type jobHistory struct {
	id        string
	state     job.State // state after the facts so far
	broken    bool      // a fact could not be decoded or applied
	firstSlot uint32    // first slot of the submission
	policy    *eventv1.JobPolicy
	outcomes  []slotOutcome // outcomes of the slots of all rounds
	answers   []refereeAnswer
	// by round, whether the verdict was randomly selected for a referee check; only for jobs with
	// an allowance
	drawn    map[uint32]bool
	requeues int
	verdict  events.Fact   // latest verdict, possibly of an earlier round
	tally    verdictTotals // totals over all verdicts

	fuelClaim bool // the referee was asked to check the claimed fuel
}

// slotOutcome is the result or the failure of one slot.
type slotOutcome struct {
	slot   uint32
	result *eventv1.ReplicaReturned // nil if the slot was abandoned
	failed eventv1.SlotFailure
}

// refereeAnswer is one recorded answer of the referee.
type refereeAnswer struct {
	*eventv1.RefereeDecided
	wrong [][32]byte // checksums of the refuted results
}

// verdictTotals accumulates the cost and the consequences of a job's verdicts. It keeps the
// individual checksums, so that they can be compared with the correct result once that is known.
type verdictTotals struct {
	executions, fuel, referee uint64
	counted                   []countedResult // results that affected their workers' reliability records
	accepted                  [][32]byte
}

// countedResult is a result that a verdict counted as agreed or contradicted.
type countedResult struct {
	worker []byte
	sum    [32]byte
	agreed bool
}

func newJobHistory(id string) *jobHistory { return &jobHistory{id: id, state: job.EntityType.Zero(id)} }

// apply adds one of the job's facts to the history.
func (h *jobHistory) apply(f events.Fact) {
	if h.broken {
		return
	}
	next, err := evolveJob(h.state, f)
	if h.broken = err != nil; h.broken {
		return
	}
	h.state = next
	switch f := f.(type) {
	case *eventv1.JobSubmitted:
		h.firstSlot, h.policy = f.FirstSlot, f.Policy
	case *eventv1.ReplicaReturned:
		h.outcomes = append(h.outcomes, slotOutcome{slot: f.Slot, result: f})
	case *eventv1.ReplicaFailed:
		// A simulation opens no spares, so a slot and its spares have one outcome.
		if reason, lost := h.state.VoteLost(f.Slot); lost {
			h.outcomes = append(h.outcomes, slotOutcome{slot: f.Slot, failed: reason})
		}
	case *eventv1.RefereeRequested:
		h.fuelClaim = h.fuelClaim || f.FuelClaim
		if f.Drawn {
			h.recordDraw(true)
		}
	case *eventv1.RefereeDecided:
		if f.Outcome == eventv1.RefereeOutcome_REFEREE_OUTCOME_PART_RIGHT {
			break // a passed spot check is of no use to a simulation
		}
		a := refereeAnswer{RefereeDecided: f}
		for _, n := range f.RefutedSlots {
			if r := resultOf(h.state, n); r != nil {
				a.wrong = append(a.wrong, r.Checksum)
			}
		}
		h.answers = append(h.answers, a)
	case *eventv1.JobRequeued:
		h.requeues++
	case *eventv1.TaskVerified, *eventv1.JobDeadLettered:
		h.verdict = f
	}
	if v, ok := f.(*eventv1.TaskVerified); ok && v.CheckedPerMillion > 0 {
		h.recordDraw(false)
	}
	h.tally.add(h.state, f)
}

func (h *jobHistory) recordDraw(check bool) {
	if h.drawn == nil {
		h.drawn = map[uint32]bool{}
	}
	h.drawn[h.state.Round] = check
}

// evolveJob calls job.Evolve and converts a panic to an error, because a forged log may contain
// facts that no decision produces.
func evolveJob(s job.State, f events.Fact) (next job.State, err error) {
	defer func() {
		if p := recover(); p != nil {
			next, err = s, fmt.Errorf("%w: %v", errPanic, p)
		}
	}()
	return job.Evolve(s, f)
}

// add counts f. The state s is the one after f was applied.
func (t *verdictTotals) add(s job.State, f events.Fact) {
	switch f := f.(type) {
	case *eventv1.ReplicaReturned:
		t.executions++
		t.fuel += f.Fuel
	case *eventv1.RefereeDecided:
		if f.Outcome != eventv1.RefereeOutcome_REFEREE_OUTCOME_SPARED {
			t.referee++
		}
	case *eventv1.TaskVerified:
		t.accepted = append(t.accepted, toChecksum(f.Checksum))
		t.count(s, f, f.Agreeing, f.Contradicted)
	case *eventv1.JobDeadLettered:
		if sum, ok := agreedFailure(s, f); ok {
			t.accepted = append(t.accepted, sum)
		}
		t.count(s, f, f.Agreeing, f.Contradicted)
	}
}

// count adds the verdict's agreeing and contradicted results to t.counted. It does nothing if the
// job's rules do not apply this verdict to the workers' reliability records.
func (t *verdictTotals) count(s job.State, verdict events.Fact, agreeing, contradicted []uint32) {
	counts := slices.ContainsFunc(job.React(s, []events.Fact{verdict}), func(e actors.Effect) bool {
		_, ok := e.(actors.CountWork)
		return ok
	})
	if !counts {
		return
	}
	for i, slots := range [][]uint32{agreeing, contradicted} {
		for _, n := range slots {
			if r := resultOf(s, n); r != nil {
				t.counted = append(t.counted, countedResult{worker: r.Worker, sum: r.Checksum, agreed: i == 0})
			}
		}
	}
}

func resultOf(s job.State, slot uint32) *quorum.Result {
	if slot < s.First || slot-s.First >= uint32(len(s.Slots)) || s.Slots[slot-s.First].Phase != job.SlotReturned {
		return nil
	}
	return &s.Slots[slot-s.First].Result
}

// agreedFailure returns the checksum of the failure on which the workers of a failed job agreed.
func agreedFailure(s job.State, f *eventv1.JobDeadLettered) (sum [32]byte, ok bool) {
	if f.Reason != eventv1.DeadLetterReason_DEAD_LETTER_REASON_JOB_FAILED || len(f.Agreeing) == 0 {
		return sum, false
	}
	r := resultOf(s, f.Agreeing[0])
	if r == nil {
		return sum, false
	}
	return r.Checksum, true
}

func toChecksum(b []byte) (sum [32]byte) {
	copy(sum[:], b)
	return sum
}

// truth is the correct result of a job, as far as it is known.
type truth struct {
	by     truthSource
	sum    [32]byte
	answer *eventv1.RecordReferee // the answer a referee would give; nil if only the checksum is known
}

// truthSource says how the correct result of a job is known. See [Truth] for the cases.
type truthSource uint8

const (
	truthUnknown truthSource = iota
	truthReferee
	truthKnown
	truthMargin
)

// trustedMargin is the smallest policy margin at which a verdict is assumed to be correct.
const trustedMargin = 2

// truth returns the job's correct result from the first of these sources that is available: the
// referee's run, the known answer if the job is a ringer, or a verdict by votes if the policy
// requires a margin of at least trustedMargin.
func (h *jobHistory) truth() truth {
	for _, a := range slices.Backward(h.answers) {
		if a.Outcome == eventv1.RefereeOutcome_REFEREE_OUTCOME_DECIDED {
			return truth{truthReferee, quorum.Checksum(a.Status, a.Fuel, a.Output), &eventv1.RecordReferee{
				Outcome: a.Outcome, Status: a.Status, Output: a.Output, Fuel: a.Fuel, Misfit: a.Misfit,
			}}
		}
	}
	if h.state.Spec.GetKind() == eventv1.JobKind_JOB_KIND_LITE_TEST {
		return truth{by: truthKnown, sum: toChecksum(h.state.Spec.GetKnownChecksum())}
	}
	if h.policy.GetMargin() < trustedMargin {
		return truth{}
	}
	var r *quorum.Result
	switch f := h.verdict.(type) {
	case *eventv1.TaskVerified:
		// A referee basis here means that the referee refuted some results by running part of the
		// chunk, and the remaining votes decided. A run of the whole chunk was handled above.
		byVotes := f.Basis == eventv1.VerdictBasis_VERDICT_BASIS_QUORUM || f.Basis == eventv1.VerdictBasis_VERDICT_BASIS_REFEREE
		if byVotes && len(f.Agreeing) > 0 {
			r = resultOf(h.state, f.Agreeing[0])
		}
	case *eventv1.JobDeadLettered:
		if _, ok := agreedFailure(h.state, f); ok {
			r = resultOf(h.state, f.Agreeing[0])
		}
	}
	if r == nil {
		return truth{}
	}
	return truth{truthMargin, r.Checksum, &eventv1.RecordReferee{
		Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_DECIDED, Status: r.Status, Output: r.Output, Fuel: r.Fuel, Misfit: r.Misfit,
	}}
}
