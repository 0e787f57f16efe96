package job

import (
	"slices"

	"github.com/shardy-network/orchestrator/actors/allowance"
	"github.com/shardy-network/orchestrator/actors/quorum"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// secondOpinions is how often, of 2^64, the result of a known worker is compared with another one all the same: 8 %.
const secondOpinionThreshold = 1 << 63 / 25 * 4

// Closing is what a draw has to know of a wave that ends.
type Closing struct {
	Disputed bool     // results differ
	Workers  [][]byte // whose they are
}

// Closes tells of a command that brings the last result of a wave of a job that is promised an allowance: that is when a
// draw is needed.
func (s *State) Closes(cmd *eventv1.Command) (c Closing, closes bool) {
	if s.Policy.GetMaxWrongPerMillion() == 0 || s.Phase != Open || s.Pending != 1 {
		return c, false
	}
	var sums [][32]byte
	switch k := cmd.Kind.(type) {
	case *eventv1.Command_RecordReplica:
		r := k.RecordReplica
		sums, c.Workers = append(sums, quorum.Checksum(r.Status, r.Fuel, r.Output)), append(c.Workers, r.Worker)
	case *eventv1.Command_RecordFailure:
	default:
		return c, false
	}
	for i := range s.Slots {
		if r := &s.Slots[i].Result; s.Slots[i].Phase == SlotReturned {
			sums, c.Workers = append(sums, r.Checksum), append(c.Workers, r.Worker)
		}
	}
	for _, sum := range sums {
		c.Disputed = c.Disputed || sum != sums[0]
	}
	return c, true
}

// SetDraw puts a draw into a command, and reports whether it is one that can bring it.
func SetDraw(cmd *eventv1.Command, d *eventv1.Draw) bool {
	switch k := cmd.Kind.(type) {
	case *eventv1.Command_RecordReplica:
		k.RecordReplica.Draw = d
	case *eventv1.Command_RecordFailure:
		k.RecordFailure.Draw = d
	default:
		return false
	}
	return true
}

// Dice are what a process draws with.
type Sampler struct {
	Book    *allowance.Book
	Key     allowance.Key
	Opening uint32
	Caution uint32
	Known   func(worker []byte) bool // who passed enough checks
	Pairs   bool                     // no result may stand alone
}

// Draw is what a command that closes a wave has to bring.
func (s *State) Draw(c Closing, by *Sampler) *eventv1.Draw {
	check, opinion := by.Key.Number(s.ID, s.Round)
	of := allowance.NameOf(s.Spec, s.Policy)
	d := &eventv1.Draw{Number: check, Opening: by.Opening, Caution: by.Caution}
	switch {
	case c.Disputed:
		d.Backing = eventv1.Backing_BACKING_DISPUTED
	case slices.ContainsFunc(c.Workers, by.Known):
		d.Backing = eventv1.Backing_BACKING_KNOWN
		d.Alone = s.Policy.GetKnownAlone() && !by.Pairs && len(c.Workers) == 1 && allowance.Value(s.Policy) == 1 &&
			opinion >= secondOpinionThreshold && by.Book.Trusts(of)
	}
	d.Balance = by.Book.Balance(of, d.Backing)
	return d
}

// Book brings the accounts up to date with facts of the job, and reports whether a lie was found.
func (s *State) Book(b *allowance.Book, facts []events.Fact) (found bool) {
	if s.Policy.GetMaxWrongPerMillion() == 0 {
		return false
	}
	of, value := allowance.NameOf(s.Spec, s.Policy), allowance.Value(s.Policy)
	for _, fact := range facts {
		switch f := fact.(type) {
		case *eventv1.RefereeDecided:
			if !f.Again {
				b.Release(s.ID, !f.Refutes)
			}
			found = found || f.Refutes
		case *eventv1.JobCancelled:
			b.Release(s.ID, true)
		case *eventv1.TaskVerified:
			if !f.Corrects {
				b.Earn(of, value, f.Backing)
			}
		case *eventv1.JobDeadLettered:
			if !f.Corrects && f.Reason == eventv1.DeadLetterReason_DEAD_LETTER_REASON_JOB_FAILED {
				b.Earn(of, value, s.Backing)
			}
		}
	}
	return found
}
