package audit

import (
	"fmt"
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/quorum"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// life is what a job's own stream tells: what happened to it from outside, and what was decided.
type jobHistory struct {
	id        string
	state     job.State // folded
	broken    bool      // the facts do not fit each other
	firstSlot uint32    // slot of the submission
	policy    *eventv1.JobPolicy
	outcomes  []slotOutcome // of all rounds' slots
	answers   []refereeAnswer
	drawn     map[uint32]bool // by round, of jobs with an allowance: whether the draw wanted a check
	requeues  int
	verdict   events.Fact   // the last one, of an earlier round too
	tally     verdictTotals // of all verdicts
}

// ended is how one slot ended: with a result, or not.
type slotOutcome struct {
	slot   uint32
	result *eventv1.ReplicaReturned // nil: it was given up
	failed eventv1.SlotFailure
}

// answered is what the referee said.
type refereeAnswer struct {
	*eventv1.RefereeDecided
	wrong [][32]byte // the results that it refuted
}

// tallied counts what a job's verdicts come to. The results stay with their slots until the truth is known.
type verdictTotals struct {
	executions, fuel, referee uint64
	counted                   []countedResult // results that verdicts counted for or against their workers
	accepted                  [][32]byte
}

// counted is a result that a verdict counted for its worker, or against it.
type countedResult struct {
	worker []byte
	sum    [32]byte
	agreed bool
}

func newJobHistory(id string) *jobHistory { return &jobHistory{id: id, state: job.EntityType.Zero(id)} }

// take folds a fact of the job.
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
		h.outcomes = append(h.outcomes, slotOutcome{slot: f.Slot, failed: f.Reason})
	case *eventv1.RefereeRequested:
		if f.Drawn {
			h.recordDraw(true)
		}
	case *eventv1.RefereeDecided:
		if f.Outcome == eventv1.RefereeOutcome_REFEREE_OUTCOME_PART_RIGHT {
			break // it answers no other question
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

// safely turns a panic of Evolve into an error: a forged log may hold what no decision can have made.
func evolveJob(s job.State, f events.Fact) (next job.State, err error) {
	defer func() {
		if p := recover(); p != nil {
			next, err = s, fmt.Errorf("%w: %v", errPanic, p)
		}
	}()
	return job.Evolve(s, f)
}

// take counts a fact; the state is that after it.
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

// count asks the job's own rules whether a verdict goes on the workers' records.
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

// agreedOn is what a job that failed failed with: the result of those that agree.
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

// truth is the right result of a job, as far as it is known.
type truth struct {
	by     truthSource
	sum    [32]byte
	answer *eventv1.RecordReferee // what a referee would say; nil when only the checksum is known
}

type truthSource uint8

const (
	truthUnknown truthSource = iota
	truthReferee
	truthKnown
	truthMargin
)

// sureMargin is the lead from which on a verdict is taken for the truth.
const trustedMargin = 2

// truth finds out what is known.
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
		byVotes := f.Basis == eventv1.VerdictBasis_VERDICT_BASIS_QUORUM || f.Basis == eventv1.VerdictBasis_VERDICT_BASIS_REFEREE // which ran a part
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
