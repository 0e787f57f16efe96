package audit

import (
	"errors"
	"math"
	"slices"

	"github.com/shardy-network/orchestrator/actors/allowance"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/actors/quorum"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Why a job cannot be decided again.
var (
	errNeedsResults = errors.New("more results are needed than were recorded")
	errNeedsReferee = errors.New("a referee would be asked, and what it would say is not known")
)

// another is what becomes of a job under another policy.
type simulation struct {
	state   job.State
	verdict events.Fact
	tally   verdictTotals
	missing uint64 // results that are needed at least
}

// under plays the recorded results, in the order of their slots, under another policy. It is the job's own rules that
// decide: the rules of today, as for every new job.
func (h *jobHistory) simulate(p *eventv1.JobPolicy, known truth) (simulation, error) {
	a := simulation{state: job.EntityType.Zero(h.id)}
	if err := policy.CheckJob(p); err != nil {
		return a, err
	}
	asked, used, again := 0, 0, h.requeues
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
			cmd = h.outcomes[used].command(a.state)
			h.addDraw(&a.state, cmd)
			used++
		}
		if err != nil {
			return a, err
		}
	}
	return a, nil
}

// do decides a command and folds what follows.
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

// drawKey makes the draws that nobody made.
var drawKey = allowance.KeyOf(nil, "what if", 1)

// drawAnew adds the draw that a command needs: the recorded one under the promise that was made, else one from a full
// account, which is what honest workers leave.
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

// command hands a recorded end to the first slot that is open.
func (e *slotOutcome) command(s job.State) *eventv1.Command {
	i := slices.IndexFunc(s.Slots, func(slot job.Slot) bool { return slot.Phase == job.SlotOpen })
	slot := s.First + uint32(max(i, 0))
	if e.result == nil {
		return &eventv1.Command{Kind: &eventv1.Command_RecordFailure{RecordFailure: &eventv1.RecordFailure{Slot: slot, Reason: e.failed}}}
	}
	r := e.result
	return &eventv1.Command{Kind: &eventv1.Command_RecordReplica{RecordReplica: &eventv1.RecordReplica{
		Slot: slot, Attempt: r.Attempt, Worker: r.Worker, Group: r.Group, Status: r.Status, Output: r.Output, Fuel: r.Fuel, RunMs: r.RunMs,
		Misfit: r.Misfit,
	}}}
}

// referee is what the referee says when it is asked for the n-th time: what it said then, or the truth.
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

// refuted are the slots that the same answer refutes in another state; none if it does not fit there.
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

// sorted puts the ends in the order of their slots, which is the order in which they are played.
func (h *jobHistory) sortOutcomes() {
	slices.SortStableFunc(h.outcomes, func(a, b slotOutcome) int { return int(a.slot) - int(b.slot) })
}
