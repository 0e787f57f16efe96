package referee

import (
	"context"
	"maps"
	"slices"
	"testing"
	"time"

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
		ruling, id := checks.compute(t.Context(), &eventv1.JobSpec{FuelLimit: 1}, byPolicy, func() bool { return true })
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
		_, id := checks.compute(t.Context(), &eventv1.JobSpec{FuelLimit: 1}, byPolicy, func() bool { return true })
		return id
	}
	if first, again, other := id("a"), id("a"), id("b"); first != again || first == other {
		t.Errorf("got %s, after a restart %s, and with another secret %s", first, again, other)
	}
}

// failedChecks is a host in which every check has ended without a result.
type failedChecks struct {
	Host
	timeouts map[string]uint32 // the maximum of each check, in milliseconds
}

func (h failedChecks) Do(_ context.Context, to actors.Address, cmd *eventv1.Command) (any, error) {
	h.timeouts[to.ID] = cmd.GetSubmitJob().Policy.MaxExecutionTimeoutMs
	return job.SubmitReply{Existing: true}, nil
}

func (failedChecks) Inspect(context.Context, actors.Address) (any, uint64, error) {
	return job.State{Phase: job.DeadLettered}, 0, nil
}

func TestCheckOfASegmentExceedsTheMaximumTimeoutOnlyAsALastResort(t *testing.T) {
	usual := policy.Default().Stress.MaxExecutionTimeoutMs
	for budget, want := range map[time.Duration][]uint32{time.Second: {usual}, 0: {usual, policy.MaxTimeoutMs}} {
		checks := newCheckJobs(Config{
			Policy:         policy.Default,
			TrustedWorkers: [][]byte{{1}},
			Connected:      func([]byte, string) bool { return true },
			CPUPerMinute:   func() time.Duration { return budget },
		})
		host := failedChecks{timeouts: map[string]uint32{}}
		checks.host = host
		checks.runOnTrustedWorker(t.Context(), &eventv1.JobSpec{Segment: &eventv1.SegmentOf{Job: "chunk"}}, byPolicy)
		if got := slices.Sorted(maps.Values(host.timeouts)); !slices.Equal(got, want) {
			t.Errorf("with a budget of %s, the timeouts are %v, want %v", budget, got, want)
		}
	}
}
