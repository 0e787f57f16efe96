package referee

import (
	"context"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/policy"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// computedChecks is a host in which every check has been computed, and some have been deleted.
type computedChecks struct {
	Host
	deleted map[string]bool
}

func (h computedChecks) Do(_ context.Context, to actors.Address, _ *eventv1.Command) (any, error) {
	if h.deleted[to.ID] {
		return nil, actors.ErrDeleted
	}
	return job.SubmitReply{Existing: true}, nil
}

func (computedChecks) Inspect(context.Context, actors.Address) (any, uint64, error) {
	return job.State{Phase: job.Verified, Slots: []job.Slot{{Phase: job.SlotReturned}}}, 0, nil
}

func TestDeletedCheckIsReplaced(t *testing.T) {
	host, checks := computedChecks{deleted: map[string]bool{}}, newCheckJobs(Config{Policy: policy.Default})
	checks.host = host
	for deletions := range 3 {
		ruling, id := checks.compute(t.Context(), &eventv1.JobSpec{FuelLimit: 1}, func() bool { return true })
		if ruling == nil || host.deleted[id] {
			t.Fatalf("after %d deletions, the check %s gave %v", deletions, id, ruling)
		}
		host.deleted[id] = true
	}
}

func TestCheckIDDependsOnTheSecret(t *testing.T) {
	id := func(secret string) string {
		checks := newCheckJobs(Config{Policy: policy.Default, Secret: []byte(secret)})
		checks.host = computedChecks{}
		_, id := checks.compute(t.Context(), &eventv1.JobSpec{FuelLimit: 1}, func() bool { return true })
		return id
	}
	if first, again, other := id("a"), id("a"), id("b"); first != again || first == other {
		t.Errorf("got %s, after a restart %s, and with another secret %s", first, again, other)
	}
}
