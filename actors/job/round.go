package job

import (
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/actors/verification/quorum"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A round is a read-only view of the slots of a job's current round. It knows their numbers, their results and
// which of them are rivals (see spare.go), but not the job's phase or verdict. The fields stay in [State],
// where they are exported and documented.
type round struct {
	job       string
	wave      uint32
	first     uint32
	waveFirst uint32
	slots     []Slot
	spares    []Spare
	refuted   []uint32
}

func (s *State) round() round {
	return round{
		job:       s.ID,
		wave:      s.Wave,
		first:     s.First,
		waveFirst: s.WaveFirst,
		slots:     s.Slots,
		spares:    s.Spares,
		refuted:   s.Refuted,
	}
}

// slot returns a slot of the current round, or nil.
func (rd round) slot(n uint32) *Slot {
	if n < rd.first || n-rd.first >= uint32(len(rd.slots)) {
		return nil
	}
	return &rd.slots[n-rd.first]
}

// nextSlot returns the number of the next slot to be opened.
func (rd round) nextSlot() uint32 { return rd.first + uint32(len(rd.slots)) }

// results appends the round's results to buf and counts its failed slots.
func (rd round) results(buf []quorum.Result) (results []quorum.Result, failed int) {
	for i := range rd.slots {
		switch rd.slots[i].Phase {
		case SlotReturned:
			buf = append(buf, rd.slots[i].Result)
		case SlotFailed:
			failed++
		}
	}
	return buf, failed
}

// tally counts the round's results under a policy. A segment that has changed hands may need a greater lead, but
// not if the fleet has no worker that can provide it.
func (rd round) tally(spec *eventv1.JobSpec, p *eventv1.JobPolicy) quorum.Verdict {
	var buf [8]quorum.Result
	results, failed := rd.results(buf[:0])
	rule := quorumRule(p)
	if margin := segment.Margin(spec, p, results); margin > rule.Margin && !rd.lacksEligibleWorker() && !rd.lacksAbleWorker() {
		rule.Margin = margin
	}
	return quorum.Decide(results, failed, rule)
}

func quorumRule(p *eventv1.JobPolicy) quorum.Rule {
	return quorum.Rule{Margin: p.GetMargin(), MaxReplicas: p.GetMaxReplicas()}
}

// hasResult reports whether any slot of the round returned a result.
func (rd round) hasResult() bool {
	return slices.ContainsFunc(rd.slots, func(slot Slot) bool { return slot.Phase == SlotReturned })
}

// hasSeveralResults reports whether the round has more than one result.
func (rd round) hasSeveralResults() bool {
	n := 0
	for i := range rd.slots {
		if rd.slots[i].Phase == SlotReturned {
			n++
		}
	}
	return n > 1
}

// partitionSlots splits the round's returned slots by whether their result has this checksum.
func (rd round) partitionSlots(checksum [32]byte) (same, other []uint32) {
	for i := range rd.slots {
		if rd.slots[i].Phase != SlotReturned {
			continue
		}
		if rd.slots[i].Result.Checksum == checksum {
			same = append(same, rd.first+uint32(i))
		} else {
			other = append(other, rd.first+uint32(i))
		}
	}
	return same, other
}

// workers returns the key of the worker that has returned each of the slots.
func (rd round) workers(slots []uint32) [][]byte {
	list := make([][]byte, len(slots))
	for i, n := range slots {
		if slot := rd.slot(n); slot != nil {
			list[i] = slot.Result.Worker
		}
	}
	return list
}

// used returns the workers that have returned a result in this round.
func (rd round) used() []actors.Holder {
	var used []actors.Holder
	for i := range rd.slots {
		if r := &rd.slots[i].Result; rd.slots[i].Phase == SlotReturned {
			used = append(used, actors.Holder{Slot: r.Slot, Worker: r.Worker, Group: r.Group})
		}
	}
	return used
}

// refutedBy returns the slots whose results a finding is the first to show to be wrong.
func (rd round) refutedBy(f *eventv1.RefereeDecided) []uint32 {
	wrong := f.RefutedSlots
	if f.Outcome == eventv1.RefereeOutcome_REFEREE_OUTCOME_DECIDED {
		_, wrong = rd.partitionSlots(quorum.Checksum(f.Status, f.Fuel, f.Output))
		// The results that an earlier partial run has refuted were counted against their workers then.
		wrong = slices.DeleteFunc(wrong, func(n uint32) bool { return slices.Contains(rd.refuted, n) })
	}
	return wrong
}

// waveLost reports whether no slot of the wave returned a result.
func (rd round) waveLost() bool {
	return !slices.ContainsFunc(rd.slots[rd.waveFirst-rd.first:], func(slot Slot) bool {
		return slot.Phase == SlotReturned
	})
}

// waveHas reports whether a slot of the wave has failed for this reason.
func (rd round) waveHas(reason eventv1.SlotFailure) bool {
	return slices.ContainsFunc(rd.slots[rd.waveFirst-rd.first:], func(slot Slot) bool { return slot.Failure == reason })
}

// lacksEligibleWorker reports whether a slot of the wave was abandoned because no worker was
// eligible, and none of its rivals returned a result. Another wave would then find no worker either.
func (rd round) lacksEligibleWorker() bool {
	for n := rd.waveFirst; n < rd.nextSlot(); n++ {
		if rd.slot(n).Failure != eventv1.SlotFailure_SLOT_FAILURE_NO_ELIGIBLE_WORKER {
			continue
		}
		if _, lost := rd.voteLost(n); lost {
			return true
		}
	}
	return false
}

// askSlot returns the effect that makes a slot report its state again.
func (rd round) askSlot(n uint32) actors.Effect {
	return actors.Tell{
		To:      actors.SlotAddress(rd.job, n),
		Command: &eventv1.Command{Kind: &eventv1.Command_OpenSlot{OpenSlot: &eventv1.OpenSlot{}}},
	}
}

// cancelSlots appends the effects that cancel the open slots.
func (rd round) cancelSlots(effects []actors.Effect, reason string) []actors.Effect {
	for i := range rd.slots {
		if rd.slots[i].Phase == SlotOpen {
			effects = append(effects, actors.Tell{
				To: actors.SlotAddress(rd.job, rd.first+uint32(i)),
				Command: &eventv1.Command{
					Kind: &eventv1.Command_CancelSlot{CancelSlot: &eventv1.CancelSlot{Reason: reason}},
				},
			})
		}
	}
	return effects
}
