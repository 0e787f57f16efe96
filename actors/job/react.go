package job

import (
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/verification/quorum"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// minMeasuredFuel is the least fuel of a run from which a fuel rate is derived. It takes tens of
// milliseconds on a fast machine. In shorter runs, network and queueing delays outweigh the
// computation. The limit is not on the run time, which would select the runs that were held up.
const minMeasuredFuel = 100_000_000

// minFuelPerByte is the least fuel per byte of input and output that a run must use for a fuel rate
// to be derived from it. That much fuel takes ten times as long as copying and hashing a byte.
const minFuelPerByte = 64

// React returns the effects of facts. Called without facts, after the job was loaded, it returns
// the effects that may have been lost and must be repeated.
func React(s State, facts []events.Fact) []actors.Effect {
	if len(facts) == 0 {
		return s.reopen()
	}
	var effects []actors.Effect
	for _, fact := range facts {
		switch f := fact.(type) {
		case *eventv1.JobSubmitted:
			effects = s.reopenChunk(s.beginRound(effects, f.FirstSlot, f.Slots))
		case *eventv1.WaveOpened:
			effects = append(effects, s.seek(slotRange(f.FirstSlot, f.Slots), nil))
		case *eventv1.SpareOpened:
			effects = append(effects, s.seek([]uint32{f.Slot}, nil))
		case *eventv1.ReplicaReturned:
			effects = s.round().supersedeLater(effects, f.Slot)
		case *eventv1.ReplicaFailed:
			if f.Reason == eventv1.SlotFailure_SLOT_FAILURE_SUPERSEDED {
				effects = append(effects, actors.Withdraw{Job: s.ID, Slot: f.Slot})
			}
			effects = s.round().askLater(effects, f.Slot)
		case *eventv1.JobRequeued:
			effects = s.reopenChunk(s.beginRound(effects, f.FirstSlot, f.Slots))
		case *eventv1.RefereeRequested:
			// A request for a pipeline's sample is recorded together with its finding, so there is nothing to ask.
			if f.Sample == "" {
				effects = append(effects, s.askReferee())
			}
		case *eventv1.RefereeDecided:
			effects = s.round().countRefuted(effects, f)
		case *eventv1.TaskVerified:
			effects = append(slices.Grow(effects, 2+len(s.Slots)), actors.Forget{Job: s.ID})
			effects = s.countWork(effects, f.Agreeing, f.Contradicted, f.Basis)
			effects = s.settleChunk(effects)
		case *eventv1.SegmentsRecorded:
			effects = s.advance(effects)
		case *eventv1.SegmentsDropped:
			effects = s.advance(append(effects, actors.CancelSegment{Job: s.ID, Segment: f.Unneeded}))
		case *eventv1.VerdictReused:
			effects = append(effects, s.settleReuse(f, false))
		case *eventv1.JobDeadLettered:
			effects = append(effects, actors.Forget{Job: s.ID})
			effects = s.countWork(effects, f.Agreeing, f.Contradicted, deadLetterBasis(f, s.round().hasSeveralResults()))
			effects = s.settleChunk(effects)
		case *eventv1.JobCancelled:
			effects = append(effects, actors.Forget{Job: s.ID})
			effects = s.cancelWork(effects, f.Reason)
			effects = s.settleChunk(effects)
		}
	}
	return effects
}

// reopen returns the effects that a crash may have lost. An open job asks each open slot to repeat
// its own effects, and repeats its request to the referee. A decided job is removed from the
// dispatcher and reported to its pipeline again. It is not added to the workers' records again,
// because CountWork is the only effect that is not idempotent.
func (s *State) reopen() []actors.Effect {
	switch s.Phase {
	case Absent:
		return nil
	case Open:
	case Verified:
		effects := s.settleChunk([]actors.Effect{actors.Forget{Job: s.ID}})
		if s.Refereeing {
			effects = append(effects, s.askReferee())
		}
		return effects
	case Cancelled:
		return s.settleChunk(s.cancelWork([]actors.Effect{actors.Forget{Job: s.ID}}, s.Reason))
	default:
		return s.settleChunk([]actors.Effect{actors.Forget{Job: s.ID}})
	}
	var effects []actors.Effect
	for i := range s.Slots {
		switch n := s.First + uint32(i); s.Slots[i].Phase {
		case SlotOpen:
			effects = append(effects, s.round().askSlot(n))
		case SlotReturned:
			effects = s.round().supersedeLater(effects, n)
		}
	}
	if s.Refereeing {
		effects = append(effects, s.askReferee())
	}
	if of := s.Spec.Segment; of != nil { // Its chain may have been cancelled just before a crash.
		effects = append(effects, actors.NotifyChain{Job: of.Job})
	}
	return s.reopenChunk(s.advance(effects))
}

func (s *State) beginRound(effects []actors.Effect, first, slots uint32) []actors.Effect {
	if s.chain != nil {
		return s.advance(effects)
	}
	return append(effects, s.seek(slotRange(first, slots), nil))
}

func (s *State) advance(effects []actors.Effect) []actors.Effect {
	if !s.advances() {
		return effects
	}
	return append(effects, actors.AdvanceChain{Chain: *s.chain})
}

// cancelWork appends the effects that cancel the open slots, or the current segment.
func (s *State) cancelWork(effects []actors.Effect, reason string) []actors.Effect {
	if s.chain != nil {
		return append(effects, actors.CancelSegment{Job: s.ID, Segment: s.chain.NextJob()})
	}
	return s.round().cancelSlots(effects, reason)
}

func (s *State) seek(slots []uint32, excluded [][]byte) actors.Seek {
	return actors.Seek{
		Job: s.ID, Spec: s.Spec, Policy: s.Policy, Slots: slots, Excluded: excluded, Used: s.round().used(),
		Barred: s.barred(), SinceUs: s.SubmittedUs,
	}
}

// barred returns the workers and groups that the spec excludes from the job.
func (s *State) barred() []actors.Holder {
	var barred []actors.Holder
	for _, p := range s.Spec.GetBarred() {
		barred = append(barred, actors.Holder{Worker: p.GetWorker(), Group: p.GetGroup()})
	}
	return barred
}

// deadLetterBasis returns the basis on which a dead letter's results count as agreeing or
// contradicted in their workers' records. compared says whether the round had more than one result.
func deadLetterBasis(f *eventv1.JobDeadLettered, compared bool) eventv1.VerdictBasis {
	switch {
	case f.Reason == eventv1.DeadLetterReason_DEAD_LETTER_REASON_RINGER_FAILED:
		return eventv1.VerdictBasis_VERDICT_BASIS_KNOWN_ANSWER
	case !compared:
		return eventv1.VerdictBasis_VERDICT_BASIS_SINGLE
	}
	return eventv1.VerdictBasis_VERDICT_BASIS_QUORUM
}

// countWork appends the effects that add a decided job to its workers' records. A single result
// that was not compared with anything proves nothing and is not counted, unless a sample with a
// bound covers it. A fleet that computes only such jobs would otherwise stay on trial.
func (s *State) countWork(
	effects []actors.Effect, agreeing, contradicted []uint32, basis eventv1.VerdictBasis,
) []actors.Effect {
	bounded := s.Spec.Sampling == eventv1.Sampling_SAMPLING_BOUNDED
	uncoveredSingle := basis == eventv1.VerdictBasis_VERDICT_BASIS_SINGLE && !bounded
	if uncoveredSingle || basis == eventv1.VerdictBasis_VERDICT_BASIS_KNOWN_WORKER {
		return effects
	}
	ringer := basis == eventv1.VerdictBasis_VERDICT_BASIS_KNOWN_ANSWER
	// A result that has only survived a partial run has not passed a check.
	wholeRun := s.referee.request.GetWhole() || len(s.Refuted) == 0
	checked := basis == eventv1.VerdictBasis_VERDICT_BASIS_REFEREE && wholeRun
	for _, n := range agreeing {
		if slot := s.round().slot(n); slot != nil {
			e := agreedWork(&slot.Result, s.Spec.GetInput().GetSize(), ringer)
			if checked {
				e.Delta.ChecksPassed = 1
			}
			effects = append(effects, e)
		}
	}
	for _, n := range contradicted {
		if slot := s.round().slot(n); slot != nil {
			e := contradictedWork(&slot.Result, ringer)
			if s.hasUncheckedContradiction() {
				e.OutvotedIn = s.ID
			}
			effects = append(effects, e)
		}
	}
	return effects
}

func agreedWork(r *quorum.Result, input uint64, ringer bool) actors.CountWork {
	delta := &eventv1.Tally{Agreed: 1, Fuel: r.Fuel}
	if ringer {
		delta.RingersPassed = 1
	}
	return actors.CountWork{Worker: r.Worker, Delta: delta, FuelPerMs: fuelRate(r, input)}
}

func contradictedWork(r *quorum.Result, ringer bool) actors.CountWork {
	delta := &eventv1.Tally{Contradicted: 1}
	if ringer {
		delta.RingersFailed = 1
	}
	return actors.CountWork{Worker: r.Worker, Delta: delta}
}

// fuelRate returns a result's fuel per millisecond, or 0 if the run does not measure the worker's
// CPU. That is the case if the run was too short or was dominated by transferring its input and
// output.
func fuelRate(r *quorum.Result, input uint64) uint64 {
	tooShort := r.RunMs == 0 || r.Fuel < minMeasuredFuel
	mostlyTransfer := r.Fuel/minFuelPerByte < input+r.Output.GetSize()
	if tooShort || mostlyTransfer {
		return 0
	}
	return r.Fuel / uint64(r.RunMs)
}

func slotRange(first, n uint32) []uint32 {
	slots := make([]uint32, n)
	for i := range slots {
		slots[i] = first + uint32(i)
	}
	return slots
}
