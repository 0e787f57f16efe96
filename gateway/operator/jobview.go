package operator

import (
	"cmp"
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/secrecy"
	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/actors/segment/longchunk"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// jobView is a job's state as the API shows it, folded from the job's facts.
type jobView struct {
	job             *operatorv1.Job
	firstSlot       uint32          // the job's lowest slot number, which for a ringer need not be 0
	endSlot         uint32          // one past the highest slot number ever opened
	submitted       events.Position // set by readJob
	deadAtUs        int64
	awaitingReferee bool // the referee was asked to decide the job and has not answered
	checksFuel      bool // that request only checks the claimed fuel
	spares          []*eventv1.SpareOpened
	rounds          []*operatorv1.DeadLetterRound
	reusedBy        []string // the pipelines that have reused the verdict
	chain           segment.Chain
}

func (v *jobView) apply(f events.Fact, atUs int64) {
	j := v.job
	if timed, ok := f.(interface{ GetAtUs() int64 }); ok && timed.GetAtUs() != 0 {
		atUs = timed.GetAtUs()
	}
	v.rounds = applyToRounds(v.rounds, f, atUs)
	v.chain = v.chain.Apply(f)
	longchunk.Apply(j.Progress, f)
	switch f := f.(type) {
	case *eventv1.JobSubmitted:
		v.chain = segment.Chain{Job: j.Id, Spec: f.Spec}
		j.Progress = longchunk.Start(j.Id, f.Spec)
		j.Spec = secrecy.WithoutAnswer(f.Spec)
		j.Policy = f.Policy
		j.State = operatorv1.JobState_JOB_STATE_OPEN
		j.SubmittedUs = atUs
		j.Wave = 1
		j.Round = 1
		v.firstSlot = f.FirstSlot
		v.endSlot = f.FirstSlot + f.Slots
	case *eventv1.ReplicaReturned:
		j.Replicas = append(j.Replicas, f)
	case *eventv1.WaveOpened:
		j.Wave = f.Wave
		v.endSlot = max(v.endSlot, f.FirstSlot+f.Slots)
	case *eventv1.SpareOpened:
		v.endSlot = max(v.endSlot, f.Slot+1)
		v.spares = append(v.spares, f)
	case *eventv1.RefereeRequested:
		v.awaitingReferee = !f.Again
		v.checksFuel = f.FuelClaim
	case *eventv1.RefereeDecided:
		v.awaitingReferee = false
	case *eventv1.TaskVerified:
		j.State = operatorv1.JobState_JOB_STATE_VERIFIED
		j.DecidedUs = atUs
		j.Verdict = f
	case *eventv1.JobDeadLettered:
		j.State = operatorv1.JobState_JOB_STATE_DEAD_LETTERED
		j.DecidedUs = atUs
		j.DeadLetter = f
		j.Verdict = nil
		v.deadAtUs = atUs
	case *eventv1.JobRequeued:
		j.State = operatorv1.JobState_JOB_STATE_OPEN
		j.DecidedUs = 0
		j.DeadLetter = nil
		j.Round = f.Round
		j.Wave = 1
		v.endSlot = max(v.endSlot, f.FirstSlot+f.Slots)
	case *eventv1.JobCancelled:
		j.State = operatorv1.JobState_JOB_STATE_CANCELLED
		j.DecidedUs = atUs
		j.EndedBy = f.By
		j.EndedReason = f.Reason
	case *eventv1.JobDiscarded:
		j.State = operatorv1.JobState_JOB_STATE_DISCARDED
		j.ReplacedBy = f.ReplacedBy
		j.EndedBy = f.By
		j.EndedReason = f.Reason
	case *eventv1.VerdictReused:
		v.reusedBy = append(v.reusedBy, f.Pipeline)
	case *eventv1.ContentDeleted:
		j.Deleted = f
		for _, r := range j.Replicas {
			secrecy.CutStderr(r, nil)
		}
	}
}

// hideOutputs removes the outputs that the caller must not see. The replicas' outputs are hidden
// while the job may still be computed, and all outputs are hidden from roles that may not read
// content. Standard error is hidden from the same roles, and while the job is open.
func (v *jobView) hideOutputs(c *caller) {
	if secrecy.Ends(v.job.State) && c.SeesContent() {
		return
	}
	for i, r := range v.job.Replicas {
		r = proto.CloneOf(r)
		r.Output = nil
		if v.job.DeadLetter == nil || !c.SeesContent() {
			secrecy.CutStderr(r, nil)
		}
		v.job.Replicas[i] = r
	}
	if v.job.Verdict != nil && !c.SeesContent() {
		v.job.Verdict = withoutOutput(v.job.Verdict)
	}
}

// addDiagnosis sets the diagnosis of a dead letter, as far as the caller may see it.
func (er *entityReader) addDiagnosis(ctx context.Context, c *caller, j *operatorv1.Job) error {
	if j.DeadLetter == nil {
		return nil
	}
	s, err := foldEntity(ctx, er, actors.JobAddress(j.Id), &job.EntityType)
	if err != nil {
		return err
	}
	j.Diagnosis = s.Diagnosis()
	if !c.SeesContent() || s.Deleted != nil {
		secrecy.CutStderr(j, nil)
	}
	return nil
}

func withoutOutput(f *eventv1.TaskVerified) *eventv1.TaskVerified {
	out := proto.CloneOf(f)
	out.Output = nil
	return out
}

// readJob returns a job's state, or errNotFound if the job does not exist or the caller may not
// access it.
func (er *entityReader) readJob(ctx context.Context, c *caller, id string) (*jobView, error) {
	if err := events.CheckEntityID(id); err != nil {
		return nil, err
	}
	v := &jobView{job: &operatorv1.Job{Id: id}}
	stream := actors.JobAddress(id).Stream()
	err := er.readFacts(ctx, stream, events.Span{}, func(f events.Fact, r events.Record) bool {
		v.apply(f, r.Time.UnixMicro())
		v.submitted = cmp.Or(v.submitted, r.Pos)
		return true
	})
	if err != nil {
		return nil, err
	}
	if v.job.Spec == nil || !c.SeesTenant(v.job.Spec.Tenant) {
		return nil, missingStream(stream)
	}
	return v, nil
}

// jobSpec returns a job's spec from its first fact, or errNotFound if the job does not exist or the
// caller may not access it.
func (er *entityReader) jobSpec(ctx context.Context, c *caller, id string) (*eventv1.JobSpec, error) {
	if err := events.CheckEntityID(id); err != nil {
		return nil, err
	}
	at := actors.JobAddress(id)
	submitted, err := firstFact[*eventv1.JobSubmitted](ctx, er, at)
	if err != nil {
		return nil, err
	}
	spec := submitted.GetSpec()
	if spec == nil || !c.SeesTenant(spec.Tenant) {
		return nil, missingStream(at.Stream())
	}
	return spec, nil
}

// jobUpdate returns the update for the last of the facts that changes the job's state, or nil if
// none does. A submission yields no update.
func jobUpdate(id string, facts []events.Fact) *operatorv1.JobUpdate {
	for _, fact := range slices.Backward(facts) {
		switch f := fact.(type) {
		case *eventv1.TaskVerified:
			return &operatorv1.JobUpdate{Id: id, State: operatorv1.JobState_JOB_STATE_VERIFIED, Verdict: f}
		case *eventv1.JobDeadLettered:
			return &operatorv1.JobUpdate{Id: id, State: operatorv1.JobState_JOB_STATE_DEAD_LETTERED, DeadLetter: f}
		case *eventv1.JobCancelled:
			return &operatorv1.JobUpdate{Id: id, State: operatorv1.JobState_JOB_STATE_CANCELLED}
		case *eventv1.JobDiscarded:
			return &operatorv1.JobUpdate{Id: id, State: operatorv1.JobState_JOB_STATE_DISCARDED}
		case *eventv1.JobRequeued:
			return &operatorv1.JobUpdate{Id: id, State: operatorv1.JobState_JOB_STATE_OPEN}
		}
	}
	return nil
}
