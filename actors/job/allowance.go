package job

import (
	"slices"

	"github.com/shardy-network/orchestrator/actors/allowance"
	"github.com/shardy-network/orchestrator/actors/verification/quorum"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// secondOpinionThreshold is 8 % of 2^64. If a job's random number is below it, a known worker's
// result that could be accepted alone is compared with a second result anyway.
const secondOpinionThreshold = 1 << 63 / 25 * 4

// hasAllowance reports whether a policy bounds the rate of wrong results, which random checks enforce.
func hasAllowance(p *eventv1.JobPolicy) bool { return p.GetMaxWrongPerMillion() > 0 }

// Closing describes a wave that is about to close. It is the input to [State.Draw].
type Closing struct {
	Disputed bool     // the round's results differ
	Workers  [][]byte // the workers that returned the results
}

// Closes reports whether cmd closes the last open slot of a wave in a job that has an allowance.
// Such a command needs a random draw (see [State.Draw]), which decides whether the referee checks
// the verdict.
func (s *State) Closes(cmd *eventv1.Command) (c Closing, closes bool) {
	if !hasAllowance(s.Policy) || s.Phase != Open || s.Pending != 1 {
		return c, false
	}
	var sums [][32]byte
	switch k := cmd.Kind.(type) {
	case *eventv1.Command_RecordReplica:
		r := k.RecordReplica
		if s.round().outranked(r.Slot) {
			break
		}
		sums = append(sums, quorum.Checksum(r.Status, r.Fuel, r.Output))
		c.Workers = append(c.Workers, r.Worker)
	case *eventv1.Command_RecordFailure:
	default:
		return c, false
	}
	for i := range s.Slots {
		if r := &s.Slots[i].Result; s.Slots[i].Phase == SlotReturned {
			sums = append(sums, r.Checksum)
			c.Workers = append(c.Workers, r.Worker)
		}
	}
	for _, sum := range sums {
		c.Disputed = c.Disputed || sum != sums[0]
	}
	return c, true
}

// SetDraw attaches a random draw to a command, or removes it if d is nil. It reports whether the
// command is of a kind that can carry one.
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

// Sampler holds the state with which a process randomly selects verdicts for checking.
type Sampler struct {
	Book    *allowance.Book
	Key     allowance.Key
	Opening uint32                   // the serial number of Key
	Caution uint32                   // see allowance.Caution
	Known   func(worker []byte) bool // reports whether a worker has passed enough checks
	Pairs   bool                     // if set, a known worker's result is never accepted without a second one
}

// Draw returns the random draw to attach to a command that closes a wave. It holds the inputs that
// Decide needs to determine whether the referee checks the verdict: a random number, the account
// that pays for the check, and that account's balance.
func (s *State) Draw(c Closing, by *Sampler) *eventv1.Draw {
	check, opinion := by.Key.Number(s.ID, s.Round)
	of := allowance.NameOf(s.Spec, s.Policy)
	d := &eventv1.Draw{Number: check, Opening: by.Opening, Caution: by.Caution}
	switch {
	case c.Disputed:
		d.Backing = eventv1.Backing_BACKING_DISPUTED
	case slices.ContainsFunc(c.Workers, by.Known):
		d.Backing = eventv1.Backing_BACKING_KNOWN
		permitted := s.Policy.GetKnownAlone() && !by.Pairs && allowance.Value(s.Policy) == 1
		needsSecondOpinion := opinion < secondOpinionThreshold
		d.Alone = permitted && len(c.Workers) == 1 && !needsSecondOpinion && by.Book.Trusts(of)
	}
	d.Balance = by.Book.Balance(of, d.Backing)
	return d
}

// Book updates the allowance accounts with the job's facts and reports whether the referee found a
// wrong result.
func (s *State) Book(b *allowance.Book, facts []events.Fact) (found bool) {
	if !hasAllowance(s.Policy) {
		return false
	}
	of := allowance.NameOf(s.Spec, s.Policy)
	value := allowance.Value(s.Policy)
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
				b.Earn(of, value, s.referee.request.GetBacking())
			}
		}
	}
	return found
}
