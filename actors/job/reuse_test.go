package job_test

import (
	"bytes"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/story"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

var laterPipeline = events.DeriveEntityID([]byte("a later pipeline"))

// reuseFor returns the request of a chunk that equals the job in every respect.
func reuseFor(s *story.Story, chunk uint32) *eventv1.ReuseVerdict {
	state := s.State().(job.State)
	c := &eventv1.ReuseVerdict{Spec: proto.CloneOf(state.Spec), Policy: proto.CloneOf(state.Policy)}
	c.Spec.Pipeline, c.Spec.Chunk = laterPipeline, chunk
	return c
}

func reuseReport(output string, corrected bool) actors.SettleChunk {
	return actors.SettleChunk{Pipeline: laterPipeline, Job: &eventv1.SettledJob{
		Chunk: 7, Reused: id, Verified: true, Output: blob(output), Corrected: corrected,
	}}
}

func TestCorrectionReachesPipelineThatReusedVerdict(t *testing.T) {
	s := verifiedUnchecked(t)
	s.When(reuseFor(s, 7)).Then(&eventv1.VerdictReused{Pipeline: laterPipeline, Chunk: 7}).Effects(reuseReport("x", false))
	s.When(reuseFor(s, 7)).Then().Effects(reuseReport("x", false))
	s.Reloaded(actors.Forget{Job: id})

	s.When(&eventv1.ReviewJob{Lie: dishonestJob})
	s.When(reuseFor(s, 8)).Refuses(job.ErrNotReusable)
	delivery := actors.DeliverCorrection{Job: id, Round: 1, Reports: []actors.SettleChunk{reuseReport("right", true)}}
	s.When(referee("right")).Reloaded(actors.Forget{Job: id}, delivery)
	s.When(&eventv1.DeleteContent{Deleted: &eventv1.ContentDeleted{}}).Refuses(actors.ErrOpen)
	s.When(&eventv1.ConfirmCorrection{Round: 2}).Nothing()
	s.When(&eventv1.ConfirmCorrection{Round: 1}).Then(&eventv1.CorrectionDelivered{})
	s.When(&eventv1.ConfirmCorrection{Round: 1}).Nothing().Reloaded(actors.Forget{Job: id}, reuseReport("right", true))

	// A chunk that takes the right verdict is never told of a correction.
	s.When(reuseFor(s, 9)).ThenTypes("VerdictReused").Reloaded(actors.Forget{Job: id}, reuseReport("right", true))
}

func TestVerdictIsReusedOnlyUnderRulesAtLeastAsStrict(t *testing.T) {
	for name, tc := range map[string]struct {
		change func(*eventv1.JobSpec, *eventv1.JobPolicy)
		reused bool
	}{
		"more fuel":         {func(s *eventv1.JobSpec, _ *eventv1.JobPolicy) { s.FuelLimit *= 2 }, true},
		"enough fuel":       {func(s *eventv1.JobSpec, _ *eventv1.JobPolicy) { s.FuelLimit = 6 }, true},
		"fewer replicas":    {func(_ *eventv1.JobSpec, p *eventv1.JobPolicy) { p.Redundancy, p.Margin = 1, 1 }, true},
		"a wider allowance": {func(_ *eventv1.JobSpec, p *eventv1.JobPolicy) { p.MaxWrongPerMillion++ }, true},
		"too little fuel":   {func(s *eventv1.JobSpec, _ *eventv1.JobPolicy) { s.FuelLimit = 4 }, false},
		"another tenant":    {func(s *eventv1.JobSpec, _ *eventv1.JobPolicy) { s.Tenant = "other" }, false},
		"another pool":      {func(s *eventv1.JobSpec, _ *eventv1.JobPolicy) { s.Pool = "office" }, false},
		"another module":    {func(s *eventv1.JobSpec, _ *eventv1.JobPolicy) { s.Module[0]++ }, false},
		"another input":     {func(s *eventv1.JobSpec, _ *eventv1.JobPolicy) { s.Input = blob("other") }, false},
		"shared data":       {func(s *eventv1.JobSpec, _ *eventv1.JobPolicy) { s.Shared = append(s.Shared, blob("data")) }, false},
		"a stress job":      {func(s *eventv1.JobSpec, _ *eventv1.JobPolicy) { s.Kind = eventv1.JobKind_JOB_KIND_STRESS }, false},
		"a higher tier":     {func(s *eventv1.JobSpec, _ *eventv1.JobPolicy) { s.MinTier = 3 }, false},
		"a typed output": {func(s *eventv1.JobSpec, _ *eventv1.JobPolicy) {
			s.Output = &eventv1.OutputSpec{Dtype: eventv1.ElementType_ELEMENT_TYPE_F32}
		}, false},
		"a proof": {func(s *eventv1.JobSpec, _ *eventv1.JobPolicy) {
			s.Proof = &eventv1.ProofSpec{System: eventv1.ProofSystem_PROOF_SYSTEM_GROTH16_BN254, VerificationKey: blob("key")}
		}, false},
		"more replicas":       {func(_ *eventv1.JobSpec, p *eventv1.JobPolicy) { p.Redundancy++ }, false},
		"a wider margin":      {func(_ *eventv1.JobSpec, p *eventv1.JobPolicy) { p.Margin, p.Redundancy = 3, 3 }, false},
		"a smaller allowance": {func(_ *eventv1.JobSpec, p *eventv1.JobPolicy) { p.MaxWrongPerMillion-- }, false},
		"a higher value":      {func(_ *eventv1.JobSpec, p *eventv1.JobPolicy) { p.Value = 9 }, false},
	} {
		t.Run(name, func(t *testing.T) {
			s := verifiedUnchecked(t)
			c := reuseFor(s, 7)
			tc.change(c.Spec, c.Policy)
			if s.When(c); tc.reused {
				s.ThenTypes("VerdictReused")
			} else {
				s.Refuses(job.ErrNotReusable)
			}
		})
	}
}

func TestReuseNeedsAVerdictAndIsBounded(t *testing.T) {
	open := jobWithAllowance(t)
	open.When(reuseFor(open, 0)).Refuses(job.ErrNotReusable)
	s := verifiedUnchecked(t)
	for chunk := range uint32(job.MaxReuses) {
		s.Given(&eventv1.VerdictReused{Pipeline: laterPipeline, Chunk: chunk})
	}
	s.When(reuseFor(s, job.MaxReuses)).Refuses(job.ErrNotReusable)
	s.When(reuseFor(s, 7)).Then().Effects(reuseReport("x", false))
}

func TestUndeliveredCorrectionOutlastsARequeue(t *testing.T) {
	s := verifiedUnchecked(t)
	s.When(reuseFor(s, 7)).When(&eventv1.ReviewJob{Lie: dishonestJob})
	trap := &eventv1.RecordReferee{Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_DECIDED, Status: eventv1.ResultStatus_RESULT_STATUS_TRAP}
	s.When(trap).ThenTypes("RefereeDecided", "JobDeadLettered")
	s.When(&eventv1.RequeueJob{By: "ada", Reason: "retry"}).ThenTypes("JobRequeued")
	effects := job.React(s.State().(job.State), nil)
	if !slices.ContainsFunc(effects, func(e actors.Effect) bool {
		d, ok := e.(actors.DeliverCorrection)
		return ok && d.Reports[0].Pipeline == laterPipeline
	}) {
		t.Errorf("the reloaded job does not repeat its correction: %v", effects)
	}
}

func TestVerdictStandsWithoutDistrustedWorkers(t *testing.T) {
	agreeing := func(v *eventv1.TaskVerified) uint32 { return v.Agreeing[0] }
	dissenting := func(v *eventv1.TaskVerified) uint32 { return v.Contradicted[0] }
	reviewed := func(output string) *story.Story {
		return verifiedUnchecked(t).When(&eventv1.ReviewJob{Lie: dishonestJob}).When(referee(output))
	}
	for name, tc := range map[string]struct {
		job        *story.Story
		distrusted func(*eventv1.TaskVerified) (slot uint32)
		stands     bool
	}{
		"one of two votes":         {job: verifiedUnchecked(t), distrusted: agreeing},
		"one of three against one": {job: outvoted(t), distrusted: agreeing},
		"the dissenter":            {job: outvoted(t), distrusted: dissenting, stands: true},
		"confirmed by the referee": {job: reviewed("x"), distrusted: agreeing, stands: true},
		"corrected by the referee": {job: reviewed("right"), distrusted: dissenting, stands: true},
	} {
		s := tc.job.State().(job.State)
		worker := s.Slots[tc.distrusted(s.Verdict)].Result.Worker
		if got := s.StandsWithout(func(w []byte) bool { return bytes.Equal(w, worker) }); got != tc.stands {
			t.Errorf("%s: the verdict stands: %v", name, got)
		}
	}
}
