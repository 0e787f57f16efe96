package narrate

import (
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/phrase"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// deletionFact describes a fact about the deletion of content. It returns nil for any other fact.
func deletionFact(f events.Fact) Sentence {
	switch f := f.(type) {
	case *eventv1.DeletionRequested:
		return append(Sentence{text("%s: ", Action("deletion requested", f.By, f.Reason))}, DeletionTarget(f)...)
	case *eventv1.DeletionStarted:
		return sentence("%s carries out the deletion", f.Node)
	case *eventv1.ErasureAnnounced:
		return sentence("%s announced for erasure", phrase.Count(len(f.Sha256), "blob"))
	case *eventv1.ErasureAcknowledged:
		return sentence("%s has stopped using the announced content", f.Node)
	case *eventv1.ErasureDecided:
		return sentence("%s will be erased; %s in use again", Size(f.ErasedBytes), phrase.Count(len(f.Spared), "blob"))
	case *eventv1.ErasureCompleted:
		if f.Incomplete {
			return sentence("some of the erased content could not be removed")
		}
		return sentence("no copy of the erased content remains")
	case *eventv1.DeletionFinished:
		if f.Incomplete {
			return sentence("deletion postponed: a later one retries what has failed")
		}
		return sentence("deletion finished: %s erased, %s kept for other work", Size(f.Totals.GetErasedBytes()), Size(f.Totals.GetKeptBytes()))
	case *eventv1.ContentDeleted:
		return sentence("%s", actors.Deleted(f))
	case *eventv1.ClaimReleased:
		return sentence("the upload for %s was deleted", f.Owner)
	}
	return nil
}

// DeletionTarget names the content that a deletion covers.
func DeletionTarget(r *eventv1.DeletionRequested) Sentence {
	switch r.GetScope() {
	case eventv1.DeletionScope_DELETION_SCOPE_JOB:
		return Sentence{text("job "), job(r.Work)}
	case eventv1.DeletionScope_DELETION_SCOPE_PIPELINE:
		return Sentence{text("pipeline "), pipeline(r.Work)}
	case eventv1.DeletionScope_DELETION_SCOPE_STATES:
		return sentence("the states that are no longer needed")
	case eventv1.DeletionScope_DELETION_SCOPE_RETENTION:
		return sentence("tenant %s before %s", r.Tenant, time.UnixMicro(r.BeforeUs).UTC().Format(time.RFC3339))
	}
	return sentence("tenant %s", r.GetTenant())
}
