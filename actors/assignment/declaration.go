package assignment

import (
	"strings"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/internal/declare"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

var declaration = &declare.Entity{
	ValidID:  validID,
	ShardKey: shardKey,
	Facts: []declare.AnyFact{
		declare.Fact[*eventv1.AssignmentDispatched]{Rules: 1},
		declare.Fact[*eventv1.TaskAcked]{Rules: 1},
		declare.Fact[*eventv1.DeadlineExtended]{Rules: 4},
		declare.Fact[*eventv1.ProgressSaved]{Rules: 8},
		declare.Fact[*eventv1.AttemptSuspended]{Rules: 8},
		declare.Fact[*eventv1.AttemptResumed]{Rules: 8},
		declare.Fact[*eventv1.ResultAnnounced]{Rules: 8},
		declare.Fact[*eventv1.AckTimedOut]{Rules: 1},
		declare.Fact[*eventv1.ExecutionTimedOut]{Rules: 1},
		declare.Fact[*eventv1.AssignmentStripped]{Rules: 1},
		declare.Fact[*eventv1.ResultReturned]{
			Rules: 1,
			Secrets: func(f *eventv1.ResultReturned) declare.Secrets {
				return declare.Secrets{Output: &f.Output, Proof: &f.Proof, Diagnosis: f.Diagnosis}
			},
			Content: func(_ string, f *eventv1.ResultReturned) declare.Content {
				return declare.Content{Blobs: []*eventv1.BlobRef{f.Output, {Sha256: f.Proof}}}
			},
		},
		declare.Fact[*eventv1.ResultRejected]{
			Rules: 1,
			Secrets: func(f *eventv1.ResultRejected) declare.Secrets {
				return declare.Secrets{Output: &f.Output}
			},
		},
		declare.Fact[*eventv1.AssignmentDeadLettered]{Rules: 1},
		declare.Fact[*eventv1.AssignmentCancelled]{Rules: 1},
	},
	Commands: []declare.AnyCommand{
		declare.Command[*eventv1.DispatchSlot]{Rules: 1},
		declare.Command[*eventv1.AckTask]{Rules: 1, AddsNoContent: declare.Always[*eventv1.AckTask], KeepsTime: true},
		declare.Command[*eventv1.ReturnResult]{
			Rules: 1,
			Secrets: func(c *eventv1.ReturnResult) declare.Secrets {
				return declare.Secrets{Output: &c.Output, Proof: &c.Proof, Diagnosis: c.Diagnosis}
			},
			Downgrade: downgradeReturnResult,
			KeepsTime: true,
		},
		declare.Command[*eventv1.ExpireAck]{Rules: 1},
		declare.Command[*eventv1.ExpireExecution]{Rules: 1},
		declare.Command[*eventv1.StripSlot]{
			Rules:         1,
			AddsNoContent: declare.Always[*eventv1.StripSlot],
			Downgrade:     downgradeStripSlot,
		},
		declare.Command[*eventv1.CancelSlot]{Rules: 1, Role: declare.Cancels},
		declare.Command[*eventv1.OpenSlot]{Rules: 1, Role: declare.Reopens},
		declare.Command[*eventv1.AbandonSlot]{Rules: 1},
		declare.Command[*eventv1.TakeBackSlot]{Rules: 4, Earlier: declare.Skip},
		declare.Command[*eventv1.ExtendDeadline]{
			Rules:         4,
			Earlier:       declare.Skip,
			AddsNoContent: declare.Always[*eventv1.ExtendDeadline],
		},
		declare.Command[*eventv1.RecordSave]{
			Rules:         8,
			Earlier:       declare.Skip,
			AddsNoContent: declare.Always[*eventv1.RecordSave],
		},
		declare.Command[*eventv1.AnnounceResult]{
			Rules:         8,
			Earlier:       declare.Send,
			Downgrade:     downgradeAnnounceResult,
			AddsNoContent: declare.Always[*eventv1.AnnounceResult],
		},
	},
	Refusals: map[string]error{
		"assignment.ErrInvalid":    ErrInvalid,
		"assignment.ErrNotWaiting": ErrNotWaiting,
		"assignment.ErrStaleToken": ErrStaleToken,
		"assignment.ErrStaleTimer": ErrStaleTimer,
		"assignment.ErrDuplicate":  ErrDuplicate,
		"assignment.ErrClosed":     ErrClosed,
		"assignment.ErrTakenBack":  ErrTakenBack,
		"assignment.ErrInFlight":   ErrInFlight,

		"assignment.ErrSecondResult":   ErrSecondResult,
		"assignment.ErrCannotAnnounce": ErrCannotAnnounce,
	},
}

func downgradeStripSlot(c *eventv1.StripSlot, rules uint32) error {
	if rules < 8 && c.MayReturn {
		c.MayReturn = false
	}
	if rules < 6 && c.Departure != nil {
		c.Departure = nil
	}
	if rules < 5 && c.Reason == eventv1.StripReason_STRIP_REASON_CONTENT_LOST {
		c.Reason = eventv1.StripReason_STRIP_REASON_UNDELIVERED
	}
	if rules < 4 && c.Reason == eventv1.StripReason_STRIP_REASON_TAKEN_BACK {
		return declare.ErrSkipped
	}
	return nil
}

func downgradeAnnounceResult(_ *eventv1.AnnounceResult, rules uint32) error {
	if rules < 8 {
		return ErrCannotAnnounce
	}
	return nil
}

func downgradeReturnResult(c *eventv1.ReturnResult, rules uint32) error {
	if rules < 8 && c.Commitment != nil {
		c.Commitment = nil
	}
	if rules < 4 && c.Diagnosis != nil {
		c.Diagnosis = nil
	}
	return nil
}

func validID(id string) bool {
	job, slot, _ := strings.Cut(id, "-")
	return declare.IsEntityID(job) && declare.IsNumber(slot)
}

// shardKey puts a slot into the shard of its job, so that the commands between them stay in one process.
func shardKey(id string) string {
	job, _, err := actors.ParseSlotID(id)
	if err != nil {
		return id
	}
	return job
}
