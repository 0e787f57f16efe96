package audit

import (
	"context"
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/secrecy"
	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/actors/verification/quorum"
	"github.com/shardy-network/orchestrator/events"
	auditv1 "github.com/shardy-network/orchestrator/proto/shardy/audit/v1"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Explain reads a job's records and returns its story: a structured account of its rounds, attempts
// and verdicts, with a summary of the evidence that was verified. It returns the same errors as
// [Collect].
func Explain(ctx context.Context, log Streams, job string) (*auditv1.Story, error) {
	c, err := Collect(ctx, log, job)
	if err != nil {
		return nil, err
	}
	return c.Story(ctx)
}

// Story builds the job's story. It replays every command and verifies every signature.
func (c *Case) Story(ctx context.Context) (*auditv1.Story, error) {
	report, err := c.Replay(ctx, nil)
	if err != nil {
		return nil, err
	}
	return c.story(report), nil
}

func (c *Case) story(report Report) *auditv1.Story {
	t := newStoryBuilder(c)
	for i := range c.records {
		t.addRecord(&c.records[i])
	}
	s := t.story
	for _, recorded := range t.state.Chain().Segments {
		s.Segments = append(s.Segments, recorded.GetJob())
	}
	s.Evidence = evidence(report)
	s.Unproven = unproven(s)
	return s
}

func evidence(r Report) *auditv1.Evidence {
	e := &auditv1.Evidence{
		Commands: r.Commands, Undecidable: r.Undecidable, Signatures: r.Evidence.Attestations,
		Unsigned: r.Evidence.Unattested, Placements: r.Evidence.Placements, Checksums: r.Evidence.Checksums,
		FaultCount: r.Divergences,
	}
	for _, d := range r.Found {
		e.Faults = append(e.Faults, &auditv1.Fault{
			Stream: d.Stream, Revision: d.Revision, Position: uint64(d.Position), Kind: string(d.Kind), Detail: d.Detail,
		})
	}
	return e
}

// storyBuilder folds a job's records into a story. It verifies only signatures and placements. It
// skips inconsistent records, which the replay reports.
type storyBuilder struct {
	story        *auditv1.Story
	state        job.State
	stateUnknown bool // set once a fact failed to apply
	round        *auditv1.Round
	wave         *auditv1.Wave
	slots        map[uint32]*storySlot
	// opened is the number of slots in the story. It is limited to MaxCaseSlots, because a forged
	// fact may open any number of slots.
	opened   int
	clock    map[string]int64 // time of each stream's latest command
	evidence jobEvidence
}

type storySlot struct {
	slot *auditv1.Slot
	last lastAttempt
}

func newStoryBuilder(c *Case) *storyBuilder {
	t := &storyBuilder{
		story: &auditv1.Story{Job: c.Job, Phase: auditv1.JobPhase_JOB_PHASE_OPEN, Records: uint64(len(c.records))},
		state: job.EntityType.Zero(c.Job), slots: make(map[uint32]*storySlot), clock: make(map[string]int64),
	}
	if n := len(c.records); n > 0 {
		t.story.FirstPosition, t.story.LastPosition = uint64(c.records[0].Pos), uint64(c.records[n-1].Pos)
	}
	return t
}

func (b *storyBuilder) addRecord(r *events.Record) {
	fact, err := events.Decode(*r)
	if err != nil {
		return
	}
	atUs := b.decisionTime(r)
	if r.Stream == actors.JobAddress(b.story.Job).Stream() {
		b.addJobFact(r, fact, atUs)
		return
	}
	if id, n, err := actors.ParseSlotID(r.Stream[min(len(r.Stream), len(assignmentPrefix)):]); err == nil && id == b.story.Job {
		if s := b.slots[n]; s != nil {
			b.addSlotFact(s, r, fact, atUs)
		}
	}
}

// decisionTime returns the time of the latest command on r's stream. If no command has carried a
// time, it returns the time at which r was appended.
func (b *storyBuilder) decisionTime(r *events.Record) int64 {
	if env, err := events.DecodeEnvelope(*r); err == nil && env.Command != nil && env.Command.AtUs > 0 {
		b.clock[r.Stream] = env.Command.AtUs
	}
	if at, ok := b.clock[r.Stream]; ok {
		return at
	}
	return r.Time.UnixMicro()
}

// addJobFact applies a fact from the job's own stream.
func (b *storyBuilder) addJobFact(r *events.Record, fact events.Fact, atUs int64) {
	if !b.stateUnknown {
		next, err := job.Evolve(b.state, fact)
		b.stateUnknown = err != nil
		if err == nil {
			b.state = next
		}
	}
	s := b.story
	switch f := fact.(type) {
	case *eventv1.JobSubmitted:
		s.Spec, s.Policy, s.SubmittedUs = secrecy.WithoutAnswer(f.Spec), f.Policy, atUs
		b.evidence = jobEvidence{spec: f.Spec, policy: f.Policy}
		b.openRound(1, atUs)
		b.openWave(1, f.FirstSlot, f.Slots, "", atUs)
	case *eventv1.JobRequeued:
		b.openRound(f.Round, atUs)
		b.round.By, b.round.Reason = f.By, f.Reason
		s.Phase, s.DecidedUs = auditv1.JobPhase_JOB_PHASE_OPEN, 0
		b.openWave(1, f.FirstSlot, f.Slots, "", atUs)
	case *eventv1.JobCancelled:
		s.Phase, s.By, s.Reason, s.DecidedUs = auditv1.JobPhase_JOB_PHASE_CANCELLED, f.By, f.Reason, atUs
	case *eventv1.ContentDeleted:
		s.Deleted = f
	case *eventv1.JobDiscarded:
		s.Phase, s.By, s.Reason, s.ReplacedBy = auditv1.JobPhase_JOB_PHASE_DISCARDED, f.By, f.Reason, f.ReplacedBy
	default:
		if b.round != nil {
			b.addRoundFact(r, fact, atUs)
		}
	}
}

// addRoundFact applies a fact that belongs to the current round.
func (b *storyBuilder) addRoundFact(r *events.Record, fact events.Fact, atUs int64) {
	switch f := fact.(type) {
	case *eventv1.ReplicaReturned:
		b.tallyIfClosed()
	case *eventv1.ReplicaFailed:
		if s := b.slots[f.Slot]; s != nil {
			s.slot.Superseded = f.Reason == eventv1.SlotFailure_SLOT_FAILURE_SUPERSEDED
		}
		b.tallyIfClosed()
	case *eventv1.SpareOpened:
		b.openSlots(f.Slot, 1)
		if s := b.slots[f.Slot]; s != nil {
			s.slot.Spare = f
		}
	case *eventv1.WaveOpened:
		b.openWave(f.Wave, f.FirstSlot, f.Slots, f.Why, atUs)
	case *eventv1.RefereeRequested:
		before := b.round.Referee.GetRefutedSlots()
		b.round.Referee = &auditv1.Referee{AskedUs: atUs, Why: f.Why, Drawn: f.Drawn}
		if f.Whole {
			b.round.Referee.RefutedSlots = before
		}
	case *eventv1.RefereeDecided:
		b.addRefereeOutcome(f, atUs)
	case *eventv1.TaskVerified:
		b.setVerdict(auditv1.JobPhase_JOB_PHASE_VERIFIED, atUs, &auditv1.Verdict{
			Position: uint64(r.Pos), Basis: f.Basis, Status: eventv1.ResultStatus_RESULT_STATUS_OK, Checksum: f.Checksum,
			Output: f.Output, Fuel: f.Fuel, Agreeing: f.Agreeing, Contradicted: f.Contradicted,
			CheckedPerMillion: f.CheckedPerMillion,
		})
	case *eventv1.JobDeadLettered:
		b.setVerdict(auditv1.JobPhase_JOB_PHASE_DEAD_LETTERED, atUs, b.deadLetterVerdict(r, f))
	}
}

func (b *storyBuilder) tallyIfClosed() {
	if !b.stateUnknown && b.state.Pending == 0 {
		b.wave.Tally = tally(b.state.Tally())
	}
}

func (b *storyBuilder) setVerdict(p auditv1.JobPhase, atUs int64, v *auditv1.Verdict) {
	v.AtUs = atUs
	v.Corrects = b.round.Verdict
	if v.Basis == eventv1.VerdictBasis_VERDICT_BASIS_KNOWN_ANSWER {
		v.KnownChecksum = b.evidence.spec.GetKnownChecksum()
	}
	b.story.Phase, b.story.DecidedUs, b.round.Verdict = p, atUs, v
}

// deadLetterVerdict converts f to a verdict. The fact does not record the basis of the verdict, so
// it is derived from the round's votes and the referee's outcome.
func (b *storyBuilder) deadLetterVerdict(r *events.Record, f *eventv1.JobDeadLettered) *auditv1.Verdict {
	v := &auditv1.Verdict{
		Position: uint64(r.Pos), DeadLetter: f.Reason, Detail: f.Detail, Status: f.Status, Misfit: f.Misfit, Agreeing: f.Agreeing,
		Contradicted: f.Contradicted,
	}
	switch f.Reason {
	case eventv1.DeadLetterReason_DEAD_LETTER_REASON_RINGER_FAILED:
		v.Basis = eventv1.VerdictBasis_VERDICT_BASIS_KNOWN_ANSWER
	case eventv1.DeadLetterReason_DEAD_LETTER_REASON_JOB_FAILED:
		votes := b.wave.GetTally().GetVotes()
		switch {
		case b.round.Referee.GetOutcome() == eventv1.RefereeOutcome_REFEREE_OUTCOME_DECIDED:
			v.Basis, v.Checksum, v.Fuel = eventv1.VerdictBasis_VERDICT_BASIS_REFEREE, b.round.Referee.Checksum, b.round.Referee.Fuel
		case b.round.Referee.GetOutcome() == eventv1.RefereeOutcome_REFEREE_OUTCOME_REFUTED:
			v.Basis = eventv1.VerdictBasis_VERDICT_BASIS_REFEREE
			if i := slices.IndexFunc(votes, func(v *eventv1.Vote) bool { return slices.Equal(v.Slots, f.Agreeing) }); i >= 0 {
				v.Checksum = votes[i].Checksum
			}
		case segment.Chained(b.evidence.spec):
			v.Basis = eventv1.VerdictBasis_VERDICT_BASIS_SEGMENTS
		case len(votes) == 0:
		case votes[0].Groups == 1:
			v.Basis, v.Checksum = eventv1.VerdictBasis_VERDICT_BASIS_SINGLE, votes[0].Checksum
		default:
			v.Basis, v.Checksum = eventv1.VerdictBasis_VERDICT_BASIS_QUORUM, votes[0].Checksum
		}
	}
	return v
}

func (b *storyBuilder) addRefereeOutcome(f *eventv1.RefereeDecided, atUs int64) {
	ref := b.round.Referee
	if ref == nil {
		ref = &auditv1.Referee{AskedUs: atUs}
		b.round.Referee = ref
	}
	ref.AnsweredUs, ref.Outcome, ref.Detail = atUs, f.Outcome, f.Detail
	if f.Outcome == eventv1.RefereeOutcome_REFEREE_OUTCOME_REFUTED {
		ref.RefutedSlots, ref.Evidence = f.RefutedSlots, f.Evidence
	}
	if f.Outcome == eventv1.RefereeOutcome_REFEREE_OUTCOME_DECIDED {
		sum := quorum.Checksum(f.Status, f.Fuel, f.Output)
		ref.Status, ref.Misfit, ref.Fuel, ref.Output, ref.Checksum = f.Status, f.Misfit, f.Fuel, f.Output, sum[:]
	}
}

func (b *storyBuilder) openRound(round uint32, atUs int64) {
	b.round = &auditv1.Round{Round: round, AtUs: atUs}
	b.story.Rounds = append(b.story.Rounds, b.round)
}

func (b *storyBuilder) openWave(wave, first, slots uint32, why string, atUs int64) {
	b.wave = &auditv1.Wave{Wave: wave, AtUs: atUs, Why: why}
	b.round.Waves = append(b.round.Waves, b.wave)
	b.openSlots(first, slots)
}

// openSlots adds slots to the current wave.
func (b *storyBuilder) openSlots(first, slots uint32) {
	for n := first; n-first < slots && b.opened < MaxCaseSlots; n++ {
		b.opened++
		s := &auditv1.Slot{Slot: n, Phase: auditv1.SlotPhase_SLOT_PHASE_WAITING}
		b.wave.Slots = append(b.wave.Slots, s)
		b.slots[n] = &storySlot{slot: s}
	}
}

func tally(v quorum.Verdict) *auditv1.Tally {
	out := &auditv1.Tally{Lead: v.Lead, Margin: v.Rule.Margin, Failed: uint32(v.Failed)}
	for i := range v.Votes {
		vote := &v.Votes[i]
		out.Votes = append(out.Votes, &eventv1.Vote{
			Checksum: vote.Checksum[:], Status: vote.Status, Misfit: vote.Misfit, Slots: vote.Slots, Groups: vote.Groups,
		})
	}
	return out
}
