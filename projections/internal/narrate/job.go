package narrate

import (
	"fmt"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/phrase"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Limits that keep the description of a fact to about one line.
const (
	maxListedSlots = 8
	maxListedVotes = 5
)

// jobFact describes a fact of a job's stream. It returns nil for any other fact.
func jobFact(f events.Fact) Sentence {
	switch f := f.(type) {
	case *eventv1.JobSubmitted:
		s := sentence("submitted: %s, %s, margin %d", phrase.Of(f.GetSpec().GetKind()), phrase.Count(int(f.Slots), "replica"), f.GetPolicy().GetMargin())
		if fuel := f.GetSpec().GetSegmentFuel(); fuel > 0 {
			s = sentence("submitted: runs in segments of %s fuel or more", Thousands(fuel))
		}
		if of := f.GetSpec().GetSegment(); of != nil {
			s = append(s, text("; segment %d of job ", of.Index), job(of.Job))
		}
		if p := f.GetSpec().GetPipeline(); p != "" {
			s = append(s, text("; chunk %d of stage %d of pipeline ", f.Spec.Chunk, f.Spec.Stage+1), pipeline(p))
		}
		if f.GetSpec().GetRecomputation() > 0 {
			s = append(s, text("; a recomputation, because a worker of the chunk was caught"))
		}
		if f.GetSpec().GetReplaces() != "" {
			s = append(s, text("; replaces job "), job(f.Spec.Replaces))
		}
		return s
	case *eventv1.ReplicaReturned:
		return Sentence{text("slot %d: worker ", f.Slot), worker(f.Worker), text(" returned %s", result(f.Status, f.Misfit, f.Output, f.Fuel, f.RunMs))}
	case *eventv1.ReplicaFailed:
		return sentence("slot %d was %s", f.Slot, Abandoned(f.Reason))
	case *eventv1.ConsensusMismatch:
		return sentence("wave %d does not agree: %s", f.Wave, votes(f.Votes))
	case *eventv1.WaveOpened:
		return sentence("%s", WaveOpened(f.Wave, slotRange(f.FirstSlot, f.Slots), f.Why))
	case *eventv1.SpareOpened:
		return sentence("%s", SpareOpened(f))
	case *eventv1.RefereeRequested:
		if f.Sample != "" {
			return Sentence{text("selected for a check by pipeline "), pipeline(f.Sample)}
		}
		return sentence("%s", RefereeRequested(f.Why))
	case *eventv1.RefereeDecided:
		s := sentence("%s", Referee(f.Outcome, f.Detail, f.RefutedSlots))
		if f.Outcome == eventv1.RefereeOutcome_REFEREE_OUTCOME_DECIDED {
			s = append(s, text(": %s", result(f.Status, f.Misfit, f.Output, f.Fuel, 0)))
			if f.Refutes {
				s = append(s, text("; the workers had agreed on a wrong result"))
			}
		}
		if len(f.Caught) > 0 {
			s = append(s, text("; caught "))
			s = append(s, workers(f.Caught)...)
		}
		return s
	case *eventv1.TaskVerified:
		how := "verified"
		if f.Corrects {
			how = "the earlier verdict was wrong and is corrected"
		}
		if f.Segmented {
			return sentence("%s by %s; checksum %s", how, phrase.Of(f.Basis), ShortHex(f.Checksum))
		}
		return sentence("%s by %s: %s; checksum %s", how, phrase.Of(f.Basis), Agreement(len(f.Agreeing), len(f.Contradicted)), ShortHex(f.Checksum))
	case *eventv1.JobDeadLettered:
		return sentence("%s", DeadLettered(f.Reason, f.Detail))
	case *eventv1.JobRequeued:
		return sentence("%s; round %d opened %s", Action("requeued", f.By, f.Reason), f.Round, slotRange(f.FirstSlot, f.Slots))
	case *eventv1.JobDiscarded:
		s := sentence("%s", Action("discarded", f.By, f.Reason))
		if f.ReplacedBy != "" {
			s = append(s, text("; replaced by job "), job(f.ReplacedBy))
		}
		return s
	case *eventv1.CorrectionDelivered:
		return sentence("the correction has reached every pipeline that took the wrong verdict")
	case *eventv1.VerdictReused:
		return Sentence{text("the verdict was reused for chunk %d of stage %d of pipeline ", f.Chunk, f.Stage+1), pipeline(f.Pipeline)}
	case *eventv1.JobCancelled:
		return sentence("%s", Action("cancelled", f.By, f.Reason))
	}
	return nil
}

// slotFact describes a fact of a slot's stream. It returns nil for any other fact.
func slotFact(f events.Fact) Sentence {
	switch f := f.(type) {
	case *eventv1.AssignmentDispatched:
		return dispatched(f)
	case *eventv1.TaskAcked:
		return sentence("attempt %d was acknowledged", f.Attempt)
	case *eventv1.DeadlineExtended:
		return sentence("attempt %d was given more time, because it waits for a transfer", f.Attempt)
	case *eventv1.ProgressSaved:
		return sentence("the worker of attempt %d has saved its progress", f.Attempt)
	case *eventv1.ResultAnnounced:
		return sentence("the worker of attempt %d has signed a result, whose output follows in blocks", f.Attempt)
	case *eventv1.AttemptSuspended:
		wait := (time.Duration(f.UntilUs-f.SinceUs) * time.Microsecond).Round(time.Second)
		return sentence("the worker of attempt %d has left, and the slot waits for it for at most %s", f.Attempt, wait)
	case *eventv1.AttemptResumed:
		return sentence("the worker of attempt %d has returned", f.Attempt)
	case *eventv1.AckTimedOut:
		return sentence("attempt %d timed out: %s", f.Attempt, stripReasons[eventv1.StripReason_STRIP_REASON_ACK_TIMEOUT])
	case *eventv1.ExecutionTimedOut:
		return sentence("attempt %d timed out: %s", f.Attempt, stripReasons[eventv1.StripReason_STRIP_REASON_EXECUTION_TIMEOUT])
	case *eventv1.AssignmentStripped:
		return sentence("attempt %d was %s", f.Attempt, Revoked(f.Reason, f.Detail, f.Counts))
	case *eventv1.ResultReturned:
		return sentence("attempt %d returned %s", f.Attempt, result(f.Status, f.Misfit, f.Output, f.Fuel, f.RunMs))
	case *eventv1.ResultRejected:
		return sentence("the result of attempt %d was %s", f.Attempt, Rejected(f.Reason, f.Detail))
	case *eventv1.AssignmentDeadLettered:
		return sentence("%s (%s)", Abandoned(f.Reason), phrase.Count(int(f.Attempts), "attempt"))
	case *eventv1.AssignmentCancelled:
		return sentence("%s", Action("cancelled", "", f.Reason))
	}
	return nil
}

// result summarises one run of a module. It omits a nil output and a zero run time.
func result(status eventv1.ResultStatus, misfit eventv1.OutputMisfit, output *eventv1.BlobRef, fuel uint64, runMs uint32) string {
	s := fmt.Sprintf("%s, %s fuel", RunStatus(status, misfit), Thousands(fuel))
	if output != nil {
		s += ", " + Size(output.Size)
	}
	if runMs > 0 {
		s += ", in " + Duration(time.Duration(runMs)*time.Millisecond)
	}
	return s
}

func votes(all []*eventv1.Vote) string {
	var parts []string
	for i, v := range all {
		if i == maxListedVotes-1 && len(all) > maxListedVotes {
			parts = append(parts, fmt.Sprintf("%d more", len(all)-i))
			break
		}
		parts = append(parts, fmt.Sprintf("%s returned %s", FirstSlots(v.GetSlots()), ShortHex(v.GetChecksum())))
	}
	return strings.Join(parts, "; ")
}

func slotRange(first, n uint32) string {
	switch n {
	case 0:
		return Slots(nil)
	case 1:
		return Slots([]uint32{first})
	}
	return fmt.Sprintf("slots %d to %d", first, uint64(first)+uint64(n)-1)
}

func dispatched(f *eventv1.AssignmentDispatched) Sentence {
	if f.Resumes > 0 {
		return Sentence{text("attempt %d takes the late result of attempt %d from worker ", f.Attempt, f.Resumes), worker(f.Worker)}
	}
	start := text("attempt %d of %d was assigned to worker ", f.Attempt, f.MaxAttempts)
	if f.Attempt > f.MaxAttempts { // Some of the earlier attempts did not count.
		start = text("attempt %d was assigned to worker ", f.Attempt)
	}
	return Sentence{start, worker(f.Worker), text(", chosen from %s", phrase.Count(len(f.Candidates), "candidate"))}
}
