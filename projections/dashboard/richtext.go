package dashboard

import (
	"encoding/hex"
	"fmt"
	"strings"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/projections/internal/narrate"
	"github.com/shardy-network/orchestrator/projections/readmodel"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// textSpan is a piece of a sentence, optionally with a link.
type textSpan struct {
	Text string
	Href string // empty for plain text
}

// richText is a sentence that can contain links.
type richText []textSpan

func (s richText) String() string {
	var b strings.Builder
	for _, w := range s {
		b.WriteString(w.Text)
	}
	return b.String()
}

func textf(format string, args ...any) textSpan { return textSpan{Text: fmt.Sprintf(format, args...)} }

// workerSpan returns a link to a worker for use in a sentence.
func workerSpan(key []byte) textSpan {
	if len(key) == 0 {
		return textSpan{Text: "(none)"}
	}
	return textSpan{narrate.ShortHex(key), linkWorker(key)}
}

func jobSpan(id string) textSpan {
	if events.CheckEntityID(id) != nil {
		return textSpan{Text: id}
	}
	return textSpan{id, linkJob(id)}
}

func pipelineSpan(id string) textSpan {
	if events.CheckEntityID(id) != nil {
		return textSpan{Text: id}
	}
	return textSpan{id, linkPipeline(id)}
}

// factTone returns the colour in which f is displayed.
func factTone(f events.Fact) tone {
	switch f := f.(type) {
	case *eventv1.TaskVerified, *eventv1.PipelineCompleted, *eventv1.WorkerAdmitted, *eventv1.ChallengePassed, *eventv1.ModuleAdmitted:
		return toneVerified
	case *eventv1.JobDeadLettered, *eventv1.ResultRejected, *eventv1.AssignmentDeadLettered,
		*eventv1.ChallengeFailed, *eventv1.AdmissionRejected, *eventv1.WorkerBanned, *eventv1.WorkerQuarantined,
		*eventv1.PipelineFailed, *eventv1.ModuleRefused, *eventv1.WorkersDistrusted:
		return toneDead
	case *eventv1.ReplicaFailed:
		if f.Reason == eventv1.SlotFailure_SLOT_FAILURE_SUPERSEDED {
			return toneMismatch
		}
		return toneDead
	case *eventv1.SpareOpened, *eventv1.ConsensusMismatch, *eventv1.AckTimedOut, *eventv1.ExecutionTimedOut, *eventv1.AssignmentStripped,
		*eventv1.JobRequeued, *eventv1.WorkerDrained, *eventv1.JobCancelled, *eventv1.PipelineCancelled,
		*eventv1.RecomputationStarted, *eventv1.PipelineRewound, *eventv1.SegmentsDropped:
		return toneMismatch
	case *eventv1.RefereeRequested:
		if f.Sample == "" {
			return toneMismatch
		}
	case *eventv1.ReliabilityChanged:
		if readmodel.Caught(f.GetDelta()) {
			return toneDead
		}
	case interface { // a worker's or the referee's result
		GetStatus() eventv1.ResultStatus
		GetMisfit() eventv1.OutputMisfit
	}:
		if s := f.GetStatus(); s > eventv1.ResultStatus_RESULT_STATUS_OK || f.GetMisfit() != 0 {
			return toneDead
		}
	}
	return toneQuiet
}

// describeFact describes a fact, with links to the workers, jobs and pipelines that it names.
func describeFact(f events.Fact) richText {
	var s richText
	for _, span := range narrate.Fact(f) {
		switch span.EntityType {
		case actors.JobType:
			s = append(s, jobSpan(span.ID))
		case actors.PipelineType:
			s = append(s, pipelineSpan(span.ID))
		case actors.WorkerType:
			key, _ := hex.DecodeString(span.ID) // Package narrate always produces valid hex.
			s = append(s, workerSpan(key))
		default:
			s = append(s, textSpan{Text: span.Text})
		}
	}
	return s
}

func prefixed(sep, text string) string {
	if text == "" {
		return ""
	}
	return sep + text
}

// describeStream returns the kind of entity that a stream belongs to and, where the entity has a
// page, a link to it.
func describeStream(stream string) (kind string, where textSpan) {
	entityType, id, _ := strings.Cut(stream, "-")
	switch entityType {
	case actors.JobType:
		return "job", jobSpan(id)
	case actors.AssignmentType:
		if job, slot, err := actors.ParseSlotID(id); err == nil {
			return fmt.Sprintf("slot %d of job", slot), jobSpan(job)
		}
	case actors.PipelineType:
		return "pipeline", pipelineSpan(id)
	case actors.WorkerType:
		if key, err := hex.DecodeString(id); err == nil && len(key) == 32 {
			return "worker", workerSpan(key)
		}
	}
	return entityType, textSpan{Text: id}
}
