package narrate

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/phrase"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// poolFact describes a fact about a pool. It returns nil for any other fact.
func poolFact(f events.Fact) Sentence {
	switch f := f.(type) {
	case *eventv1.PoolCreated:
		return sentence("%s: %s", Action("pool "+f.Name+" created", f.By, ""), poolSettings(f.Settings))
	case *eventv1.PoolChanged:
		return sentence("%s: %s", Action("changed", f.By, f.Reason), poolSettings(f.Settings))
	case *eventv1.PoolInvitationIssued:
		s := sentence("%s, valid until %s", Action("invitation "+f.Id+" issued", f.By, f.Note), time.UnixMicro(f.ExpiresUs).UTC().Format(time.RFC3339))
		if f.MaxUses > 0 {
			s = append(s, text(" for %s", phrase.Count(int(f.MaxUses), "worker")))
		}
		return s
	case *eventv1.PoolInvitationRevoked:
		return sentence("%s", Action("invitation "+f.Id+" revoked", f.By, f.Reason))
	case *eventv1.PoolWorkerEnrolled:
		return Sentence{text("worker "), worker(f.Worker), text(" joined with invitation %s", f.Invitation)}
	case *eventv1.PoolWorkerRemoved:
		return Sentence{text("worker "), worker(f.Worker), text(" %s", Action("removed", f.By, f.Reason))}
	case *eventv1.JobRestricted:
		return sentence("restricted to pool %s", f.Pool)
	case *eventv1.PipelineRestricted:
		return sentence("all stages are restricted to pool %s", f.Pool)
	}
	return nil
}

func poolSettings(s *eventv1.PoolSettings) string {
	settings := fmt.Sprintf("independent %t, exclusive %t, for %s", s.GetIndependent(), s.GetExclusive(), cmp.Or(strings.Join(s.GetTenants(), ", "), "all tenants"))
	if s.GetNoSample() {
		settings += ", sampled only on request"
	}
	return settings
}
