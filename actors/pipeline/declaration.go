package pipeline

import (
	"fmt"
	"slices"

	"github.com/shardy-network/orchestrator/actors/internal/declare"
	"github.com/shardy-network/orchestrator/actors/segment"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

var declaration = &declare.Entity{
	ValidID:    declare.IsEntityID,
	LargeFacts: true,
	Facts: []declare.AnyFact{
		declare.Fact[*eventv1.PipelineSubmitted]{Rules: 1, Content: contentOfStages},
		declare.Fact[*eventv1.StageStarted]{
			Rules: 1,
			Content: func(_ string, f *eventv1.StageStarted) declare.Content {
				return declare.Content{Manifest: f.Manifest}
			},
		},
		declare.Fact[*eventv1.JobsSettled]{Rules: 1, Content: contentOfCorrections},
		declare.Fact[*eventv1.ChunksReopened]{Rules: 1},
		declare.Fact[*eventv1.StageCompleted]{Rules: 1},
		declare.Fact[*eventv1.PipelineCompleted]{Rules: 1},
		declare.Fact[*eventv1.PipelineFailed]{Rules: 1},
		declare.Fact[*eventv1.PipelineCancelled]{Rules: 1},
		declare.Fact[*eventv1.ChunksAdded]{
			Rules: 4,
			Content: func(_ string, f *eventv1.ChunksAdded) declare.Content {
				return declare.Content{Manifest: f.Part.GetManifest()}
			},
		},
		declare.Fact[*eventv1.WindowChanged]{Rules: 4},
		declare.Fact[*eventv1.PipelineResumed]{
			Rules: 4,
			Secrets: func(f *eventv1.PipelineResumed) declare.Secrets {
				return declare.Secrets{Spec: &f.Template}
			},
			Content: func(_ string, f *eventv1.PipelineResumed) declare.Content {
				return declare.Content{Blobs: declare.ContentOfSpec(f.Template)}
			},
		},
		declare.Fact[*eventv1.PipelineRewound]{Rules: 6},
		declare.Fact[*eventv1.SampleDrawn]{Rules: 6},
		declare.Fact[*eventv1.ChunksChecked]{Rules: 6},
		declare.Fact[*eventv1.SampleClosed]{Rules: 6},
		declare.Fact[*eventv1.WorkersDistrusted]{Rules: 6},
		declare.Fact[*eventv1.RecomputationStarted]{Rules: 6},
		declare.Fact[*eventv1.RecomputationEnded]{Rules: 6},
		declare.Fact[*eventv1.PipelineRestricted]{Rules: 4},
		declare.Fact[*eventv1.CheckDeferred]{Rules: 8},
	},
	Commands: []declare.AnyCommand{
		declare.Command[*eventv1.SubmitPipeline]{
			Rules:     1,
			Role:      declare.Creates,
			UsesPools: func(c *eventv1.SubmitPipeline) bool { return c.Spec.GetPool() != "" },
			Downgrade: downgradeSubmitPipeline,
		},
		declare.Command[*eventv1.SettleJobs]{Rules: 1, AddsNoContent: declare.Always[*eventv1.SettleJobs]},
		declare.Command[*eventv1.StartStage]{Rules: 1},
		declare.Command[*eventv1.FailPipeline]{Rules: 1},
		declare.Command[*eventv1.CancelPipeline]{Rules: 1},
		declare.Command[*eventv1.ReopenPipeline]{Rules: 1, Role: declare.Reopens},
		declare.Command[*eventv1.AddChunks]{Rules: 4, Earlier: declare.Send},
		declare.Command[*eventv1.ExpireInput]{Rules: 4, Earlier: declare.Send},
		declare.Command[*eventv1.ChangeWindow]{Rules: 4, Earlier: declare.Skip},
		declare.Command[*eventv1.ResumePipeline]{
			Rules: 4,
			Downgrade: func(c *eventv1.ResumePipeline, rules uint32) error {
				if rules < 7 && segment.Chained(c.Template) {
					return fmt.Errorf("a pipeline in segments: %w", declare.ErrUpgrading)
				}
				if rules < 7 && len(c.Distrusted) > 0 {
					return fmt.Errorf("a recheck: %w", declare.ErrUpgrading)
				}
				if rules < 8 && c.Template != nil {
					c.Template.SmallerModules = nil
				}
				return declare.CheckContentSize(c.Template, rules)
			},
			Secrets: func(c *eventv1.ResumePipeline) declare.Secrets {
				return declare.Secrets{Spec: &c.Template}
			},
		},
		declare.Command[*eventv1.DrawSample]{Rules: 6, Earlier: declare.Send},
		declare.Command[*eventv1.RecordChecks]{Rules: 6, Earlier: declare.Send},
		declare.Command[*eventv1.DistrustWorkers]{Rules: 6, Earlier: declare.Send},
		declare.Command[*eventv1.RecomputeChunks]{Rules: 6, Earlier: declare.Send},
		declare.Command[*eventv1.CloseSample]{Rules: 6, Earlier: declare.Send},
		declare.Command[*eventv1.DeferCheck]{Rules: 8},
	},
	Refusals: map[string]error{
		"pipeline.ErrNotFound":        ErrNotFound,
		"pipeline.ErrInvalid":         ErrInvalid,
		"pipeline.ErrRequestConflict": ErrRequestConflict,
		"pipeline.ErrEnded":           ErrEnded,
		"pipeline.ErrNotGathering":    ErrNotGathering,
		"pipeline.ErrInputConflict":   ErrInputConflict,
		"pipeline.ErrNotResumable":    ErrNotResumable,
	},
}

func contentOfStages(_ string, f *eventv1.PipelineSubmitted) declare.Content {
	var content declare.Content
	for _, stage := range f.Spec.GetStages() {
		content.Blobs = append(content.Blobs, declare.ContentOfSpec(stage.GetTemplate())...)
	}
	for _, part := range f.Spec.GetTable() {
		content.Blobs = append(content.Blobs, part.GetRows())
	}
	return content
}

// contentOfCorrections returns the referee's outputs. A job that is deleted or a dead letter does not record such an
// output, so its pipeline may be the only entity that refers to it.
func contentOfCorrections(_ string, f *eventv1.JobsSettled) declare.Content {
	var content declare.Content
	for _, j := range f.Jobs {
		if j.GetCorrected() && j.GetChecked() {
			content.Blobs = append(content.Blobs, j.Output)
		}
	}
	return content
}

func downgradeSubmitPipeline(c *eventv1.SubmitPipeline, rules uint32) error {
	spec := c.Spec
	if spec == nil {
		return nil
	}
	if rules < 8 { // An older member would not keep the table's blobs, and would compare both fields in a repeated request.
		removeHints(spec)
	}
	for _, stage := range spec.Stages {
		if err := declare.CheckContentSize(stage.GetTemplate(), rules); err != nil {
			return err
		}
	}
	// An older member would issue ringers without the title, which would identify them.
	hasTitle := func(s *eventv1.StageSpec) bool { return s.GetTemplate().GetTitle() != "" }
	if rules < 6 && slices.ContainsFunc(spec.Stages, hasTitle) {
		return fmt.Errorf("a pipeline with a title: %w", declare.ErrUpgrading)
	}
	isChained := func(s *eventv1.StageSpec) bool { return segment.Chained(s.GetTemplate()) }
	if rules < 7 && slices.ContainsFunc(spec.Stages, isChained) {
		return fmt.Errorf("a pipeline in segments: %w", declare.ErrUpgrading)
	}
	if rules < 7 && spec.Sample != nil {
		spec.Sample.CoversOmissions = false
	}
	if rules < 6 && spec.Sample != nil {
		// Under the old rules, a requested bound is the allowance of the jobs, if their policy has one.
		lacksAllowance := func(s *eventv1.StageSpec) bool {
			return s.GetPolicy().GetMaxWrongPerMillion() == 0 || s.Policy.Margin < 2
		}
		if spec.Sample.MaxWrongPerMillion > 0 && slices.ContainsFunc(spec.Stages, lacksAllowance) {
			return fmt.Errorf("a pipeline with max_wrong_per_million: %w", declare.ErrUpgrading)
		}
		spec.Sample = nil
	}
	if rules < 4 {
		reduces := func(s *eventv1.StageSpec) bool { return s.GetFeed() == eventv1.StageFeed_STAGE_FEED_REDUCE }
		if spec.MoreChunks || slices.ContainsFunc(spec.Stages, reduces) {
			return fmt.Errorf("a pipeline with more_chunks or a reduction: %w", declare.ErrUpgrading)
		}
		spec.PrefixedJobs = false
	}
	return nil
}
