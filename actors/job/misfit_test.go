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

// shaped returns the submission of a job whose output must be four bytes long.
func shaped() *eventv1.JobSubmitted {
	f := submitted()
	f.Spec.Output = &eventv1.OutputSpec{Dtype: eventv1.ElementType_ELEMENT_TYPE_U8, Shape: []uint64{4}}
	return f
}

func violatingReplica(slot uint32, text string) *eventv1.RecordReplica {
	c := replicaCommand(slot, text)
	c.Misfit = wrongLength
	return c
}

func violatingFact(slot uint32, text string) *eventv1.ReplicaReturned {
	f := replicaFact(slot, text)
	f.Misfit = wrongLength
	return f
}

// If all replicas agree on an output violation, the job ends after the first wave and the workers
// are credited with agreed work.
func TestAgreedOutputViolationBlamesNoWorker(t *testing.T) {
	story.Of(t, &job.EntityType, id).Given(shaped(), violatingFact(0, "abc")).
		When(violatingReplica(1, "abc")).
		Then(violatingFact(1, "abc"), &eventv1.JobDeadLettered{
			Reason: eventv1.DeadLetterReason_DEAD_LETTER_REASON_JOB_FAILED, Status: 1, Misfit: wrongLength,
			Detail: "2 replicas agree on an output of 3 bytes; the job wants 4", Agreeing: []uint32{0, 1}, AtUs: story.Start,
		}).
		Effects(
			actors.Forget{Job: id},
			actors.CountWork{Worker: key(1), Delta: &eventv1.Tally{Agreed: 1, Fuel: 5}},
			actors.CountWork{Worker: key(2), Delta: &eventv1.Tally{Agreed: 1, Fuel: 5}},
		)
}

// One worker's invalid output does not fail a job whose other workers agree.
func TestSingleOutputViolationIsContradicted(t *testing.T) {
	s := story.Of(t, &job.EntityType, id).Given(shaped(), violatingFact(0, "junk!")).
		When(replicaCommand(1, "good")).ThenTypes("ReplicaReturned", "ConsensusMismatch", "WaveOpened").
		When(replicaCommand(2, "good")).Then(replicaFact(2, "good")).
		When(replicaCommand(3, "good")).ThenTypes("ReplicaReturned", "TaskVerified").State().(job.State)
	if v := s.Verdict; len(v.Contradicted) != 1 || v.Contradicted[0] != 0 {
		t.Errorf("got %s", story.Sketch(v))
	}
}

func TestRefereeFindsOutputViolation(t *testing.T) {
	f := shaped()
	f.Policy.MaxReplicas = 3
	decided := eventv1.RefereeOutcome_REFEREE_OUTCOME_DECIDED
	s := story.Of(t, &job.EntityType, id).
		Given(f, violatingFact(0, "abc"), replicaFact(1, "good"), &eventv1.RefereeRequested{Why: "cap"}).
		When(&eventv1.RecordReferee{Outcome: decided, Status: 1, Output: blob("abc"), Fuel: 5, Misfit: wrongLength}).
		ThenTypes("RefereeDecided", "JobDeadLettered").State().(job.State)
	d := s.DeadLetter
	if d.Detail != "the referee computed an output of 3 bytes; the job wants 4" || len(d.Agreeing) != 1 || len(d.Contradicted) != 1 {
		t.Errorf("got %s", story.Sketch(d))
	}
}

func TestMalformedOutputViolations(t *testing.T) {
	unknown, trapped := violatingReplica(1, "x"), violatingReplica(1, "x")
	unknown.Misfit, trapped.Status = 99, eventv1.ResultStatus_RESULT_STATUS_TRAP
	story.Of(t, &job.EntityType, id).Given(shaped()).When(unknown).Refuses(job.ErrInvalid).When(trapped).Refuses(job.ErrInvalid)
}

// A job without an output limit gets the deployment's limit at submission and keeps it.
func TestDeploymentOutputLimit(t *testing.T) {
	for name, c := range map[string]struct {
		deployed, named, want uint64
		shape                 []uint64
	}{
		"policy without a limit": {0, 0, 0, nil},
		"default limit":          {16 << 20, 0, 0, nil},
		"less":                   {1000, 0, 1000, nil},
		"job sets its own limit": {1000, 10, 10, nil},
		"more":                   {64 << 20, 0, 0, nil},
		"more for a shape":       {64 << 20, 0, 32 << 20, []uint64{32 << 20}},
	} {
		t.Run(name, func(t *testing.T) {
			policy, spec := standardPolicy(), spec()
			policy.OutputLimit = c.deployed
			spec.Output = &eventv1.OutputSpec{Dtype: eventv1.ElementType_ELEMENT_TYPE_U8, Shape: c.shape, MaxBytes: c.named}
			kept := proto.CloneOf(spec)
			kept.Output.MaxBytes = c.want
			changed := standardPolicy()
			changed.OutputLimit = 500
			story.Of(t, &job.EntityType, id).
				When(&eventv1.SubmitJob{Spec: spec, Policy: policy}).
				Then(events.Fact(&eventv1.JobSubmitted{Spec: kept, Policy: policy, Slots: 2, AtUs: story.Start})).
				When(&eventv1.SubmitJob{Spec: spec, Policy: changed}).Nothing().
				Replies(job.SubmitReply{ID: id, Existing: true})
		})
	}
}
