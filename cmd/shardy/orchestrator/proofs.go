package orchestrator

import (
	"context"
	"net/http"
	"slices"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/x/logread"
	"github.com/shardy-network/orchestrator/projections/transparency"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// withholdChecks keeps the samples of running pipelines secret. Proofs are public, and a worker knows the
// IDs of its jobs, so the length of a job's stream would tell it whether the referee has checked that
// job. Until the pipeline has ended, a lookup by stream answers as if the check had not been recorded.
func withholdChecks(
	tree *transparency.Tree, log events.Log, running func(ctx context.Context, pipeline string) bool,
) http.Handler {
	return tree.HandlerWithholding(func(ctx context.Context, r events.Record) (bool, error) {
		pipeline, err := sampledBy(ctx, log, r.Stream, r.Rev)
		return pipeline != "" && running(ctx, pipeline), err
	})
}

// sampledBy returns the ID of a pipeline if the record is the request or the finding of one of its checks.
func sampledBy(ctx context.Context, log events.Log, stream string, rev uint64) (string, error) {
	for e, err := range logread.Required(log, stream).Entries(ctx, events.Span{From: max(rev, 1) - 1, Limit: 2}) {
		if err != nil {
			return "", err
		}
		if e.Rev > rev {
			break
		}
		if request, ok := e.Fact.(*eventv1.RefereeRequested); ok && request.Sample != "" {
			return request.Sample, nil
		}
	}
	return "", nil
}

// mayBeRunning reports false if a pipeline is known to have ended.
func (v *views) mayBeRunning(ctx context.Context, pipeline string) bool {
	return v.awaitOpenWork(ctx) != nil || slices.Contains(v.open.OpenPipelines(), pipeline)
}
