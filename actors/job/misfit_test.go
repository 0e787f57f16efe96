package job_test

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/story"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const wrongLength = eventv1.OutputMisfit_OUTPUT_MISFIT_LENGTH

// shaped is a job that wants four bytes.
func shaped() *eventv1.JobSubmitted {
	f := submitted()
	f.Spec.Output = &eventv1.OutputSpec{Dtype: eventv1.ElementType_ELEMENT_TYPE_U8, Shape: []uint64{4}}
	return f
}

func misfits(slot uint32, text string) *eventv1.RecordReplica {
	c := says(slot, text)
	c.Misfit = wrongLength
	return c
}

func misfitted(slot uint32, text string) *eventv1.ReplicaReturned {
	f := said(slot, text)
	f.Misfit = wrongLength
	return f
}

// TestAgreedMisfitIsNobodysFault: it costs the first wave and no more, and goes on the workers' records as agreed work.
func TestAgreedMisfitIsNobodysFault(t *testing.T) {
	story.Of(t, &job.EntityType, id).Given(shaped(), misfitted(0, "abc")).
		When(misfits(1, "abc")).
		Then(misfitted(1, "abc"), &eventv1.JobDeadLettered{
			Reason: eventv1.DeadLetterReason_DEAD_LETTER_REASON_JOB_FAILED, Status: 1, Misfit: wrongLength,
			Detail: "2 replicas agree on an output of 3 bytes; the job wants 4", Agreeing: []uint32{0, 1}, AtUs: story.Start,
		}).
		Effects(
			actors.Forget{Job: id},
			actors.CountWork{Worker: key(1), Delta: &eventv1.Tally{Agreed: 1, Fuel: 5}},
			actors.CountWork{Worker: key(2), Delta: &eventv1.Tally{Agreed: 1, Fuel: 5}},
		)
}

// TestLoneMisfitIsContradicted: one worker that sends garbage does not fail a job whose others agree.
func TestLoneMisfitIsContradicted(t *testing.T) {
	s := story.Of(t, &job.EntityType, id).Given(shaped(), misfitted(0, "junk!")).
		When(says(1, "good")).ThenTypes("ReplicaReturned", "ConsensusMismatch", "WaveOpened").
		When(says(2, "good")).Then(said(2, "good")).
		When(says(3, "good")).ThenTypes("ReplicaReturned", "TaskVerified").State().(job.State)
	if v := s.Verdict; len(v.Contradicted) != 1 || v.Contradicted[0] != 0 {
		t.Errorf("got %s", story.Sketch(v))
	}
}

func TestRefereeFindsAMisfit(t *testing.T) {
	f := shaped()
	f.Policy.MaxReplicas = 3
	decided := eventv1.RefereeOutcome_REFEREE_OUTCOME_DECIDED
	s := story.Of(t, &job.EntityType, id).
		Given(f, misfitted(0, "abc"), said(1, "good"), &eventv1.RefereeRequested{Why: "cap"}).
		When(&eventv1.RecordReferee{Outcome: decided, Status: 1, Output: blob("abc"), Fuel: 5, Misfit: wrongLength}).
		ThenTypes("RefereeDecided", "JobDeadLettered").State().(job.State)
	d := s.DeadLetter
	if d.Detail != "the referee computed an output of 3 bytes; the job wants 4" || len(d.Agreeing) != 1 || len(d.Contradicted) != 1 {
		t.Errorf("got %s", story.Sketch(d))
	}
}

func TestMalformedMisfits(t *testing.T) {
	unknown, trapped := misfits(1, "x"), misfits(1, "x")
	unknown.Misfit, trapped.Status = 99, eventv1.ResultStatus_RESULT_STATUS_TRAP
	story.Of(t, &job.EntityType, id).Given(shaped()).When(unknown).Refuses(job.ErrInvalid).When(trapped).Refuses(job.ErrInvalid)
}

// TestLimitOfTheDeployment: a job that names none learns it when it is submitted, and keeps it.
func TestLimitOfTheDeployment(t *testing.T) {
	for name, c := range map[string]struct {
		deployed, named, want uint64
		shape                 []uint64
	}{
		"before there was one": {0, 0, 0, nil},
		"as everybody has it":  {16 << 20, 0, 0, nil},
		"less":                 {1000, 0, 1000, nil},
		"the job's own":        {1000, 10, 10, nil},
		"more":                 {64 << 20, 0, 0, nil},
		"more for a shape":     {64 << 20, 0, 32 << 20, []uint64{32 << 20}},
	} {
		t.Run(name, func(t *testing.T) {
			policy, spec := rules(), spec()
			policy.OutputLimit = c.deployed
			spec.Output = &eventv1.OutputSpec{Dtype: eventv1.ElementType_ELEMENT_TYPE_U8, Shape: c.shape, MaxBytes: c.named}
			kept := proto.CloneOf(spec)
			kept.Output.MaxBytes = c.want
			changed := rules()
			changed.OutputLimit = 500
			story.Of(t, &job.EntityType, id).
				When(&eventv1.SubmitJob{Spec: spec, Policy: policy}).
				Then(events.Fact(&eventv1.JobSubmitted{Spec: kept, Policy: policy, Slots: 2, AtUs: story.Start})).
				When(&eventv1.SubmitJob{Spec: spec, Policy: changed}).Nothing().
				Replies(job.SubmitReply{ID: id, Existing: true})
		})
	}
}
