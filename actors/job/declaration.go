package job

import (
	"fmt"

	"github.com/shardy-network/orchestrator/actors/internal/declare"
	"github.com/shardy-network/orchestrator/actors/segment"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A finished job reports its outcome to its pipeline whenever it is loaded. The commands with RepeatsNoEffects come in
// large batches, or just after the pipeline has handled that report, and must not load the pipeline again each time.
var declaration = &declare.Entity{
	ValidID: declare.IsEntityID,
	Facts: []declare.AnyFact{
		declare.Fact[*eventv1.JobSubmitted]{
			Rules: 1,
			Secrets: func(f *eventv1.JobSubmitted) declare.Secrets {
				return declare.Secrets{Spec: &f.Spec}
			},
			Content: contentOfSubmission,
		},
		declare.Fact[*eventv1.ReplicaReturned]{
			Rules: 1,
			Secrets: func(f *eventv1.ReplicaReturned) declare.Secrets {
				return declare.Secrets{Output: &f.Output, Diagnosis: f.Diagnosis}
			},
		},
		declare.Fact[*eventv1.ReplicaFailed]{Rules: 1},
		declare.Fact[*eventv1.ConsensusMismatch]{Rules: 1},
		declare.Fact[*eventv1.WaveOpened]{Rules: 1},
		declare.Fact[*eventv1.RefereeRequested]{Rules: 1},
		declare.Fact[*eventv1.RefereeDecided]{
			Rules: 1,
			Secrets: func(f *eventv1.RefereeDecided) declare.Secrets {
				return declare.Secrets{Output: &f.Output, Diagnosis: f.Diagnosis}
			},
			Content: func(_ string, f *eventv1.RefereeDecided) declare.Content {
				return declare.Content{Blobs: []*eventv1.BlobRef{f.Output}}
			},
		},
		declare.Fact[*eventv1.TaskVerified]{Rules: 1},
		declare.Fact[*eventv1.JobDeadLettered]{Rules: 1},
		declare.Fact[*eventv1.JobRequeued]{Rules: 1},
		declare.Fact[*eventv1.JobDiscarded]{Rules: 1},
		declare.Fact[*eventv1.JobCancelled]{Rules: 1},
		declare.Fact[*eventv1.SpareOpened]{Rules: 4},
		declare.Fact[*eventv1.VerdictReused]{Rules: 4},
		declare.Fact[*eventv1.CorrectionDelivered]{Rules: 5},
		declare.Fact[*eventv1.JobRestricted]{Rules: 4},
		declare.Fact[*eventv1.SegmentsRecorded]{
			Rules: 7,
			Secrets: func(f *eventv1.SegmentsRecorded) declare.Secrets {
				return declare.Secrets{Diagnosis: f.Diagnosis}
			},
			Content: func(_ string, f *eventv1.SegmentsRecorded) declare.Content { return declare.Content{Blobs: f.Held} },
		},
		declare.Fact[*eventv1.SegmentsDropped]{Rules: 7},
		declare.Fact[*eventv1.SegmentsConfirmed]{
			Rules:   7,
			Content: func(_ string, f *eventv1.SegmentsConfirmed) declare.Content { return declare.Content{Blobs: f.Held} },
		},
		// Pipelines write this fact too.
		declare.Fact[*eventv1.ContentDeleted]{Rules: 4},
	},
	Commands: []declare.AnyCommand{
		declare.Command[*eventv1.SubmitJob]{
			Rules:         1,
			Role:          declare.Creates,
			UsesPools:     func(c *eventv1.SubmitJob) bool { return c.Spec.GetPool() != "" },
			AddsNoContent: func(c *eventv1.SubmitJob) bool { return hasPipelineContent(c.Spec) },
			Downgrade:     downgradeSubmitJob,
			Secrets: func(c *eventv1.SubmitJob) declare.Secrets {
				return declare.Secrets{Spec: &c.Spec}
			},
		},
		declare.Command[*eventv1.RecordReplica]{
			Rules: 1,
			Secrets: func(c *eventv1.RecordReplica) declare.Secrets {
				return declare.Secrets{Output: &c.Output, Diagnosis: c.Diagnosis}
			},
		},
		declare.Command[*eventv1.RecordFailure]{Rules: 1},
		declare.Command[*eventv1.RecordReferee]{
			Rules: 1,
			Secrets: func(c *eventv1.RecordReferee) declare.Secrets {
				return declare.Secrets{Output: &c.Output, Diagnosis: c.Diagnosis}
			},
			Downgrade: downgradeRecordReferee,
		},
		declare.Command[*eventv1.CancelJob]{
			Rules:         1,
			Role:          declare.Cancels,
			AddsNoContent: declare.Always[*eventv1.CancelJob],
		},
		declare.Command[*eventv1.RequeueJob]{Rules: 1},
		declare.Command[*eventv1.DiscardJob]{Rules: 1},
		declare.Command[*eventv1.ReseekSlot]{Rules: 1},
		declare.Command[*eventv1.ReopenJob]{Rules: 1, Role: declare.Reopens},
		declare.Command[*eventv1.ReviewJob]{
			Rules:            3,
			RepeatsNoEffects: func(c *eventv1.ReviewJob) bool { return c.Sample != "" },
			Secrets:          secretsOfReview,
		},
		declare.Command[*eventv1.OpenSpare]{Rules: 4, Earlier: declare.Skip},
		declare.Command[*eventv1.ReuseVerdict]{
			Rules:            4,
			AddsNoContent:    declare.Always[*eventv1.ReuseVerdict],
			RepeatsNoEffects: declare.Always[*eventv1.ReuseVerdict],
			Secrets: func(c *eventv1.ReuseVerdict) declare.Secrets {
				return declare.Secrets{Spec: &c.Spec}
			},
		},
		declare.Command[*eventv1.RecordSegments]{
			Rules:   7,
			Earlier: declare.Send,
			Downgrade: func(c *eventv1.RecordSegments, rules uint32) error {
				for _, s := range c.Segments {
					s.Relocatable = s.Relocatable && rules >= 8
				}
				return nil
			},
			Secrets: func(c *eventv1.RecordSegments) declare.Secrets {
				return declare.Secrets{Diagnosis: c.Diagnosis}
			},
		},
		declare.Command[*eventv1.DropSegments]{Rules: 7, Earlier: declare.Send},
		declare.Command[*eventv1.ConfirmSegments]{
			Rules:            7,
			Earlier:          declare.Send,
			RepeatsNoEffects: declare.Always[*eventv1.ConfirmSegments],
		},
		// Pipelines take this command too.
		declare.Command[*eventv1.DeleteContent]{
			Rules:            4,
			Earlier:          declare.Send,
			RepeatsNoEffects: declare.Always[*eventv1.DeleteContent],
			Downgrade: func(c *eventv1.DeleteContent, rules uint32) error {
				if rules < 8 {
					c.SubmittedUs = 0
				}
				return nil
			},
		},
		declare.Command[*eventv1.ConfirmCorrection]{
			Rules:            5,
			AddsNoContent:    declare.Always[*eventv1.ConfirmCorrection],
			RepeatsNoEffects: declare.Always[*eventv1.ConfirmCorrection],
		},
	},
	Refusals: map[string]error{
		"job.ErrNotFound":        ErrNotFound,
		"job.ErrInvalid":         ErrInvalid,
		"job.ErrRequestConflict": ErrRequestConflict,
		"job.ErrDecided":         ErrDecided,
		"job.ErrDeadLettered":    ErrDeadLettered,
		"job.ErrNotDeadLettered": ErrNotDeadLettered,
		"job.ErrNoSlot":          ErrNoSlot,
		"job.ErrSlotClosed":      ErrSlotClosed,
		"job.ErrNotRefereed":     ErrNotRefereed,
		"job.ErrNoSpare":         ErrNoSpare,
		"job.ErrTooManyRounds":   ErrTooManyRounds,
		"job.ErrAnotherRound":    ErrAnotherRound,
		"job.ErrNotReusable":     ErrNotReusable,
	},
}

func secretsOfReview(c *eventv1.ReviewJob) declare.Secrets {
	if c.Ruling == nil {
		return declare.Secrets{}
	}
	return declare.Secrets{Output: &c.Ruling.Output, Diagnosis: c.Ruling.Diagnosis}
}

func contentOfSubmission(_ string, f *eventv1.JobSubmitted) declare.Content {
	if f.Spec.GetSegment() != nil { // The job of its chain refers to the rest.
		return declare.Content{Blobs: []*eventv1.BlobRef{f.Spec.Input}}
	}
	if hasPipelineContent(f.Spec) {
		return declare.Content{}
	}
	return declare.Content{Blobs: declare.ContentOfSpec(f.Spec)}
}

// hasPipelineContent reports whether the facts of a pipeline already refer to the job's module and input. That is the
// case for a chunk, unless an operator has edited it.
func hasPipelineContent(spec *eventv1.JobSpec) bool {
	return spec.GetPipeline() != "" && spec.Replaces == "" && spec.Segment == nil
}

func downgradeRecordReferee(c *eventv1.RecordReferee, rules uint32) error {
	if rules < 4 && c.Diagnosis != nil {
		c.Diagnosis = nil
	}
	return nil
}

// downgradeSubmitJob refuses a client's title, because an older member would issue ringers without it. The other jobs
// with a title derive from work that was accepted when all members knew titles.
func downgradeSubmitJob(c *eventv1.SubmitJob, rules uint32) error {
	if rules < 7 && segment.Chained(c.Spec) && !hasPipelineContent(c.Spec) {
		return fmt.Errorf("a job in segments: %w", declare.ErrUpgrading)
	}
	isDerived := c.Spec.GetPipeline() != "" || c.Spec.GetSegment() != nil ||
		c.Spec.GetKind() == eventv1.JobKind_JOB_KIND_CHECK || c.Spec.GetKind() == eventv1.JobKind_JOB_KIND_LITE_TEST
	if err := declare.CheckContentSize(c.Spec, rules); err != nil && !isDerived {
		return err
	}
	if of := c.Spec.GetSegment(); rules < 8 && of != nil {
		of.SaveIntervalFuel = 0 // It would also change the required lead; see segment.Margin.
	}
	if rules >= 6 || c.Spec.GetTitle() == "" {
		return nil
	}
	if c.Spec.Pipeline == "" && c.Spec.Replaces == "" && kindOf(c.Spec) == eventv1.JobKind_JOB_KIND_STANDARD {
		return fmt.Errorf("a job with a title: %w", declare.ErrUpgrading)
	}
	return nil
}
