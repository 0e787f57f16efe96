package audit

import (
	"errors"
	"math"
	"slices"

	"github.com/shardy-network/orchestrator/actors/allowance"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/actors/verification/quorum"
	"github.com/shardy-network/orchestrator/actors/verification/sample"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// These errors mean that the recorded results cannot decide a job under another policy.
var (
	errNeedsResults = errors.New("more results are needed than were recorded")
	errNeedsReferee = errors.New("the policy would call the referee, whose result is unknown")
)

// simulation is the outcome of a job under another policy.
type simulation struct {
	state   job.State
	verdict events.Fact
	tally   verdictTotals
	missing uint64 // minimum number of additional results needed
}

// simulate feeds the recorded results, in slot order, to the job's decision rules under policy p.
// It uses the current version of the rules, as a new job would.
func (h *jobHistory) simulate(p *eventv1.JobPolicy, known truth) (simulation, error) {
	a := simulation{state: job.EntityType.Zero(h.id)}
	if err := policy.CheckJob(p); err != nil {
		return a, err
	}
	asked, used, again := 0, 0, h.requeues
	recorded := map[uint32]uint32{} // by simulated slot, the slot of its outcome in the log, if they differ
	cmd := &eventv1.Command{Kind: &eventv1.Command_SubmitJob{SubmitJob: &eventv1.SubmitJob{
		Spec: h.state.Spec, Policy: p, FirstSlot: h.firstSlot,
	}}}
	for cmd != nil {
		if err := a.apply(cmd); err != nil {
			return a, err
		}
		var err error
		switch cmd = nil; {
		case a.state.Phase == job.DeadLettered && again > 0 && used < len(h.outcomes):
			again--
			cmd = &eventv1.Command{Kind: &eventv1.Command_RequeueJob{RequeueJob: &eventv1.RequeueJob{}}}
		case a.state.Phase != job.Open:
		case a.state.Refereeing:
			cmd, err = h.refereeCommand(&a.state, asked, known)
			asked++
		case used == len(h.outcomes):
			a.missing, err = uint64(a.state.Pending), errNeedsResults
		default:
			slot := firstOpenSlot(&a.state)
			if n := h.outcomes[used].slot; n != slot {
				recorded[slot] = n
			}
			cmd = h.outcomes[used].command(slot)
			h.addDraw(&a.state, cmd)
			if h.fuelClaim {
				sample.SetFuelThreshold(cmd, 1)
			}
			used++
		}
		if err != nil {
			return a, err
		}
	}
	renumberSlots(a.verdict, recorded)
	return a, nil
}

// renumberSlots replaces the slot numbers in a verdict. A simulation opens no spares, so its numbers
// must be translated before they are compared with recorded ones.
func renumberSlots(verdict events.Fact, numbers map[uint32]uint32) {
	v, ok := verdict.(interface {
		GetAgreeing() []uint32
		GetContradicted() []uint32
	})
	if !ok {
		return
	}
	for _, slots := range [][]uint32{v.GetAgreeing(), v.GetContradicted()} {
		for i, slot := range slots {
			if n, ok := numbers[slot]; ok {
				slots[i] = n
			}
		}
	}
}

// apply decides cmd and applies the resulting facts.
func (a *simulation) apply(cmd *eventv1.Command) error {
	d, err := job.Decide(a.state, cmd)
	if err != nil {
		return err
	}
	for _, f := range d.Facts {
		next, err := job.Evolve(a.state, f)
		if err != nil {
			return err
		}
		a.state = next
		switch f.(type) {
		case *eventv1.TaskVerified, *eventv1.JobDeadLettered:
			a.verdict = f
		}
		a.tally.add(a.state, f)
	}
	return nil
}

// drawKey generates the random numbers that select verdicts for a referee check when a simulation
// cannot take that choice from the log.
var drawKey = allowance.KeyOf(nil, "what if", 1) // the label is hashed into the key

// addDraw attaches a draw (the random choice of whether the referee checks the verdict) to cmd if
// it needs one. If the simulated policy has the recorded allowance, the draw reproduces the
// recorded choice. Otherwise the choice is made as if none of the allowance had been used up, as
// would be the case with honest workers.
func (h *jobHistory) addDraw(s *job.State, cmd *eventv1.Command) {
	closing, closes := s.Closes(cmd)
	if !closes {
		return
	}
	book := allowance.NewBook(func(of allowance.Name) allowance.Accounts { return allowance.Promise(of.MaxWrong, nil, 1, 1) })
	d := s.Draw(closing, &job.Sampler{
		Book: book, Key: drawKey, Caution: allowance.DefaultCaution, Known: func([]byte) bool { return true },
	})
	if check, recorded := h.drawn[s.Round]; recorded && s.Policy.MaxWrongPerMillion == h.policy.GetMaxWrongPerMillion() {
		d.Number = 0
		if !check {
			d.Number = math.MaxUint64
		}
	}
	job.SetDraw(cmd, d)
}

func firstOpenSlot(s *job.State) uint32 {
	i := slices.IndexFunc(s.Slots, func(slot job.Slot) bool { return slot.Phase == job.SlotOpen })
	return s.First + uint32(max(i, 0))
}

// command returns the command that reports this outcome for the given slot.
func (e *slotOutcome) command(slot uint32) *eventv1.Command {
	if e.result == nil {
		return &eventv1.Command{Kind: &eventv1.Command_RecordFailure{RecordFailure: &eventv1.RecordFailure{Slot: slot, Reason: e.failed}}}
	}
	r := e.result
	return &eventv1.Command{Kind: &eventv1.Command_RecordReplica{RecordReplica: &eventv1.RecordReplica{
		Slot: slot, Attempt: r.Attempt, Worker: r.Worker, Group: r.Group, Status: r.Status, Output: r.Output, Fuel: r.Fuel, RunMs: r.RunMs,
		Misfit: r.Misfit,
	}}}
}

// refereeCommand returns the answer to the referee's n-th request, counted from 0. It uses the
// recorded answer if there is one that applies, and otherwise the known correct result.
func (h *jobHistory) refereeCommand(s *job.State, n int, known truth) (*eventv1.Command, error) {
	answer := known.answer
	if n < len(h.answers) {
		f := h.answers[n]
		answer = &eventv1.RecordReferee{Outcome: f.Outcome, Status: f.Status, Output: f.Output, Fuel: f.Fuel, Detail: f.Detail, Misfit: f.Misfit}
		if f.Outcome == eventv1.RefereeOutcome_REFEREE_OUTCOME_REFUTED {
			if answer.RefutedSlots = f.refutedSlots(s); len(answer.RefutedSlots) == 0 {
				answer = known.answer
			}
		}
	}
	if answer == nil {
		return nil, errNeedsReferee
	}
	return &eventv1.Command{Kind: &eventv1.Command_RecordReferee{RecordReferee: answer}}, nil
}

// refutedSlots returns the slots of s that this answer refutes. It returns nil if more than one
// distinct result would remain unrefuted, in which case the answer does not apply to s.
func (a *refereeAnswer) refutedSlots(s *job.State) (slots []uint32) {
	left := 0
	for _, c := range s.Candidates() {
		if slices.Contains(a.wrong, quorum.Checksum(c.Status, c.Fuel, c.Output)) {
			slots = append(slots, c.Slots...)
		} else if left++; left > 1 {
			return nil
		}
	}
	slices.Sort(slots)
	return slots
}

// sortOutcomes sorts the outcomes by slot, which is the order in which simulate uses them.
func (h *jobHistory) sortOutcomes() {
	slices.SortStableFunc(h.outcomes, func(a, b slotOutcome) int { return int(a.slot) - int(b.slot) })
}
