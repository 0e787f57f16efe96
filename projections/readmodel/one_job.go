package readmodel

import (
	"bytes"
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/verification/quorum"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const (
	// maxShownAttempts limits the attempts returned for one job. Those of the highest slots are
	// kept.
	maxShownAttempts = 2048

	jobByID     = `SELECT ` + jobColumns + `, begun FROM jobs WHERE id = ?`
	jobFacts    = `SELECT seq, type, at, data FROM turns WHERE job = ? ORDER BY seq`
	jobAttempts = `SELECT ` + attemptColumns + ` FROM attempts a WHERE a.job = ? ORDER BY a.slot DESC, a.attempt DESC LIMIT ?`

	attemptColumns     = `a.slot, a.attempt, a.worker, a.outcome, a.body`
	attemptColumnCount = 5
)

// A shownAttempt is an Attempt together with a flag that says whether the job has recorded its
// result. Only recorded results count as votes.
type shownAttempt struct {
	Attempt
	recorded bool
}

func (r row) attempt() shownAttempt {
	var b attemptBody
	decodeBody(&b, r.blob(4))
	a := shownAttempt{Attempt{
		Slot: r.u32(0), Attempt: r.u32(1), Worker: r.blob(2), Outcome: Outcome(r.int(3)), Position: events.Position(b.position), Group: b.group,
		Dispatched: timeOf(b.dispatched), AckDeadline: timeOf(b.ackDeadline), Acked: timeOf(b.acked), RunDeadline: timeOf(b.runDeadline),
		Ended: timeOf(b.ended), Rejected: b.rejected, Detail: b.detail, Counts: b.counts, Status: b.status, Misfit: b.misfit, Fuel: b.fuel, RunMs: b.runMs,
		Attested: b.attested,
	}, b.recorded}
	if len(b.output) > 0 {
		a.Output = &eventv1.BlobRef{Sha256: b.output, Size: b.size}
	}
	if a.Outcome == OutcomeReturned {
		sum := quorum.Checksum(a.Status, a.Fuel, a.Output)
		a.Checksum = sum[:]
	}
	return a
}

// Job returns the job with the given ID, or ErrNotFound.
func (m *Model) Job(ctx context.Context, id string) (*Job, error) {
	var v jobView
	err := m.read(ctx, func(c *conn) error { return v.read(ctx, c, id) })
	if err != nil {
		return nil, err
	}
	return v.finish(), nil
}

// A jobView assembles a Job from its rows.
type jobView struct {
	job      Job
	attempts []shownAttempt
	waves    []Wave
	failed   map[uint32]eventv1.SlotFailure
	spares   map[uint32]*eventv1.SpareOpened // by slot

	decided events.Position // log position of the verdict
}

func (v *jobView) read(ctx context.Context, c *conn, id string) error {
	var seq int64
	found, err := c.one(ctx, jobByID, []any{id}, func(r row) {
		seq = r.int(0)
		v.loadRow(r)
	})
	if err != nil {
		return err
	}
	if !found {
		j, err := c.findPackedJob(ctx, id)
		if err == nil && j == nil {
			err = ErrNotFound
		}
		if err == nil {
			v.loadPacked(j)
		}
		return err
	}
	err = c.each(ctx, jobFacts, []any{seq}, func(r row) error {
		fact, err := events.NewFact(r.text(1))
		if err == nil && proto.Unmarshal(r.blob(3), fact) == nil {
			v.applyFact(fact, r.int(2))
		}
		return nil
	})
	if err != nil {
		return err
	}
	err = c.each(ctx, jobAttempts, []any{seq, maxShownAttempts}, func(r row) error {
		v.attempts = append(v.attempts, r.attempt())
		return nil
	})
	slices.Reverse(v.attempts)
	return err
}

// loadRow initialises the view from the job's row.
func (v *jobView) loadRow(r row) {
	var b *jobBody
	v.job.JobRow, b = r.jobAndBody()
	if f := (&eventv1.TaskVerified{}); len(b.verdict) > 0 && proto.Unmarshal(b.verdict, f) == nil {
		v.job.Verdict = f
	}
	v.job.Refereeing, v.decided = b.refereeing, events.Position(b.verdictPosition)
	var submitted eventv1.JobSubmitted
	if proto.Unmarshal(r.blob(12), &submitted) == nil {
		v.job.Spec, v.job.Policy = submitted.GetSpec(), submitted.GetPolicy()
	}
	v.job.SegmentJobs = segmentJobs(v.job.ID, v.job.Spec, b.serial)
	v.failed, v.spares = map[uint32]eventv1.SlotFailure{}, map[uint32]*eventv1.SpareOpened{}
	v.waves = []Wave{{Round: 1, Wave: 1, FirstSlot: submitted.GetFirstSlot(), Slots: submitted.GetSlots(), Opened: v.job.Submitted}}
}

// loadPacked initialises the view from a job that is stored in a packed row.
func (v *jobView) loadPacked(j *packedJob) {
	v.loadRow(j.row())
	for i := max(0, len(j.attempts)-maxShownAttempts); i < len(j.attempts); i++ {
		v.attempts = append(v.attempts, j.attemptRow(i).attempt())
	}
}

func (v *jobView) applyFact(fact events.Fact, at int64) {
	last := &v.waves[len(v.waves)-1]
	switch f := fact.(type) {
	case *eventv1.ReplicaFailed:
		v.failed[f.GetSlot()] = f.GetReason()
	case *eventv1.ConsensusMismatch:
		last.Mismatch = f.GetVotes()
	case *eventv1.WaveOpened:
		v.waves = append(v.waves, Wave{
			Round: last.Round, Wave: f.GetWave(), FirstSlot: f.GetFirstSlot(), Slots: f.GetSlots(), Opened: timeOf(at), Why: f.GetWhy(),
		})
	case *eventv1.SpareOpened:
		last.Slots++
		v.spares[f.GetSlot()] = f
	case *eventv1.RefereeDecided:
		v.job.Referee = f
	case *eventv1.JobDeadLettered:
		v.job.DeadLetter = f
	case *eventv1.JobRequeued:
		v.job.DeadLetter, v.job.Referee = nil, nil
		v.waves = append(v.waves, Wave{
			Round: f.GetRound(), Wave: 1, FirstSlot: f.GetFirstSlot(), Slots: f.GetSlots(), Opened: timeOf(at), Why: "requeued by " + f.GetBy() + ": " + f.GetReason(),
		})
	case *eventv1.JobDiscarded:
		v.job.By, v.job.ReplacedBy = f.GetBy(), f.GetReplacedBy()
	case *eventv1.JobCancelled:
		v.job.By = f.GetBy()
	}
}

// finish derives the slots and votes and returns the completed Job.
func (v *jobView) finish() *Job {
	j := &v.job
	j.Waves = v.waves
	index := map[uint32]int{}
	for _, w := range v.waves {
		for n := range min(w.Slots, maxShownAttempts) {
			slot := w.FirstSlot + n
			index[slot] = len(j.Assignments)
			j.Assignments = append(j.Assignments, Assignment{Slot: slot, Round: w.Round, Wave: w.Wave, State: SlotWaiting, Spare: v.spares[slot]})
		}
	}
	votes := map[string]*Vote{}
	results := map[string][]quorum.Result{}
	for _, t := range v.attempts {
		i, ok := index[t.Slot]
		if !ok {
			continue
		}
		a := &j.Assignments[i]
		t.Job = j.ID
		t.Contradicted = slices.Contains(j.Verdict.GetContradicted(), t.Slot) && t.Outcome == OutcomeReturned
		a.Attempts = append(a.Attempts, t.Attempt)
		if t.Outcome == OutcomeReturned && t.recorded && a.Round == j.Round {
			v.vote(votes, results, &t.Attempt)
		}
	}
	for i := range j.Assignments {
		v.setSlotState(&j.Assignments[i])
	}
	for key, vote := range votes {
		vote.Groups = quorum.Decide(results[key], 0, quorum.Rule{}).Votes[0].Groups
		j.Votes = append(j.Votes, *vote)
	}
	slices.SortFunc(j.Votes, func(a, b Vote) int {
		if a.Groups != b.Groups {
			return int(b.Groups) - int(a.Groups)
		}
		return bytes.Compare(a.Checksum, b.Checksum)
	})
	return j
}

func (v *jobView) vote(votes map[string]*Vote, results map[string][]quorum.Result, a *Attempt) {
	key := string(a.Checksum)
	if votes[key] == nil {
		votes[key] = &Vote{Checksum: a.Checksum, Status: a.Status, Misfit: a.Misfit, Decided: v.job.Verdict != nil && bytes.Equal(a.Checksum, v.job.Verdict.GetChecksum())}
	}
	results[key] = append(results[key], quorum.Result{Slot: a.Slot, Worker: a.Worker, Group: a.Group})
	votes[key].Slots = append(votes[key].Slots, a.Slot)
}

// setSlotState derives a slot's state from its last attempt and the job's state.
func (v *jobView) setSlotState(a *Assignment) {
	reason, failed := v.failed[a.Slot]
	var last Outcome
	if n := len(a.Attempts); n > 0 {
		last = a.Attempts[n-1].Outcome
	}
	switch {
	case reason == eventv1.SlotFailure_SLOT_FAILURE_SUPERSEDED:
		a.State = SlotCancelled
	case failed:
		a.State, a.Failure = SlotDeadLettered, reason
	case last == OutcomeReturned:
		a.State = SlotReturned
	case last == OutcomeCancelled || v.job.State != open || a.Round != v.job.Round:
		a.State = SlotCancelled
	case last == OutcomeRunning:
		a.State = SlotRunning
	case last == OutcomeDispatched:
		a.State = SlotDispatched
	}
}
