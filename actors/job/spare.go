package job

import (
	"fmt"
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A slot and its spares are rivals for one vote. A spare thus never adds a vote, and never ends the
// wait for a slot that is not its rival: a worker that stalls cannot bring an accomplice into the
// job beside itself.
//
// The vote belongs to the lowest rival that returns a result, whatever the order in which the
// results reach the job. The job records a spare's result only when all lower rivals have ended
// without one. Until then it keeps nothing of the result: it cancels those rivals, and asks the
// spare to report again when one of them has ended. A slot that has already returned its result
// is not cancelled, but reports that result again.

const (
	// maxSpares is the number of spares that one slot may have. The first may be late too.
	maxSpares = 2
	// maxSlotsForSpare is the number of slots at which a round opens no more spares.
	maxSlotsForSpare = 64
)

// A Spare is a slot that was opened because another one was late.
type Spare struct {
	Slot     uint32
	Original uint32 // the lowest of its rivals, which is not a spare
}

// original returns the slot whose spare n is, or n if it is not a spare.
func (rd round) original(n uint32) uint32 {
	if i := slices.IndexFunc(rd.spares, func(x Spare) bool { return x.Slot == n }); i >= 0 {
		return rd.spares[i].Original
	}
	return n
}

// rivals returns the other slots that compete with slot n for one vote, if they are in the given
// phase. It separates those with lower numbers from those with higher ones.
func (rd round) rivals(n uint32, phase SlotPhase) (earlier, later []uint32) {
	if len(rd.spares) == 0 {
		return nil, nil
	}
	original := rd.original(n)
	for i := range rd.slots {
		switch other := rd.first + uint32(i); {
		case rd.slots[i].Phase != phase || rd.original(other) != original:
		case other < n:
			earlier = append(earlier, other)
		case other > n:
			later = append(later, other)
		}
	}
	return earlier, later
}

// outranked reports whether a rival of slot n has the vote. Such a rival is always an earlier one.
func (rd round) outranked(n uint32) bool {
	earlier, _ := rd.rivals(n, SlotReturned)
	return len(earlier) > 0
}

// VoteLost reports whether slot n and all of its rivals have failed. If they failed for different
// reasons, the lack of an eligible worker takes precedence, because it also affects the next wave.
func (s State) VoteLost(n uint32) (reason eventv1.SlotFailure, lost bool) {
	return s.round().voteLost(n)
}

func (rd round) voteLost(n uint32) (reason eventv1.SlotFailure, lost bool) {
	original := rd.original(n)
	for i := range rd.slots {
		switch slot := &rd.slots[i]; {
		case rd.original(rd.first+uint32(i)) != original:
		case slot.Phase != SlotFailed:
			return 0, false
		case reason != eventv1.SlotFailure_SLOT_FAILURE_NO_ELIGIBLE_WORKER:
			reason, lost = slot.Failure, true
		}
	}
	return reason, lost
}

// openSpare opens a spare for a late slot. It does nothing if the slot already has an open one.
func (s State) openSpare(c *eventv1.OpenSpare) (actors.Decision, error) {
	if _, err := s.checkClosable(c.LateSlot, SlotOpen); err != nil {
		return actors.Decision{}, err
	}
	if err := policy.CheckLateness(c.Lateness); err != nil {
		return actors.Decision{}, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	if _, later := s.round().rivals(c.LateSlot, SlotOpen); len(later) > 0 || s.round().outranked(c.LateSlot) {
		return actors.Decision{}, nil
	}
	spares := 0
	original := s.round().original(c.LateSlot)
	for _, x := range s.Spares {
		if x.Original == original {
			spares++
		}
	}
	if !policy.BypassesStragglers(kindOf(s.Spec), s.Policy) || spares >= maxSpares || len(s.Slots) >= maxSlotsForSpare {
		return actors.Decision{}, ErrNoSpare
	}
	return actors.Decision{Facts: []events.Fact{
		&eventv1.SpareOpened{Slot: s.round().nextSlot(), LateSlot: c.LateSlot, Lateness: c.Lateness},
	}}, nil
}

// withSpare adds a spare to the wave. It copies the slices, because an older State may still be in
// use.
func (s State) withSpare(f *eventv1.SpareOpened) (State, error) {
	late := s.round().slot(f.LateSlot)
	lateIsOpen := late != nil && late.Phase == SlotOpen
	if !lateIsOpen || f.Slot != s.round().nextSlot() || len(s.Slots) >= maxRoundSlots {
		return s, fmt.Errorf("job %s: slot %d as a spare for slot %d: %w", s.ID, f.Slot, f.LateSlot, ErrInvalid)
	}
	s.Spares = append(slices.Clip(s.Spares), Spare{Slot: f.Slot, Original: s.round().original(f.LateSlot)})
	s.Slots = append(slices.Clip(s.Slots), Slot{})
	s.Pending++
	return s, nil
}

// supersedeEarlier returns the effects that cancel the open rivals below slot n, which has a
// result.
func (rd round) supersedeEarlier(n uint32) []actors.Effect {
	earlier, _ := rd.rivals(n, SlotOpen)
	return rd.supersede(nil, earlier, n)
}

// supersedeLater appends the effects that cancel the open rivals above slot n, which has the vote.
func (rd round) supersedeLater(effects []actors.Effect, n uint32) []actors.Effect {
	_, later := rd.rivals(n, SlotOpen)
	return rd.supersede(effects, later, n)
}

func (rd round) supersede(effects []actors.Effect, slots []uint32, by uint32) []actors.Effect {
	for _, n := range slots {
		effects = append(effects, actors.Tell{
			To: actors.SlotAddress(rd.job, n),
			Command: &eventv1.Command{Kind: &eventv1.Command_CancelSlot{CancelSlot: &eventv1.CancelSlot{
				Reason: fmt.Sprintf("slot %d returned a result first", by), Superseded: true,
			}}},
		})
	}
	return effects
}

// askLater appends the effects that make the open rivals above slot n, which has failed, report
// again. One of them may have a result that the job could not record while slot n was open.
func (rd round) askLater(effects []actors.Effect, n uint32) []actors.Effect {
	_, later := rd.rivals(n, SlotOpen)
	for _, other := range later {
		effects = append(effects, rd.askSlot(other))
	}
	return effects
}
