package orchestrator

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strconv"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/x/logread"
	"github.com/shardy-network/orchestrator/projections/transparency"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// withholdChecks keeps the samples of running pipelines secret. Proofs are public, and a worker knows the
// IDs of its jobs, so the length of a job's stream would tell it whether the referee has checked that
// job. Until the pipeline has ended, a lookup by stream answers as if the check had not been recorded.
func withholdChecks(tree http.Handler, log events.Log, running func(ctx context.Context, pipeline string) bool) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		q := r.URL.Query()
		stream := q.Get("stream")
		rev, err := strconv.ParseUint(q.Get("revision"), 10, 64)
		if err != nil || r.URL.Path != "/proof/inclusion" || q.Has("index") || q.Has("position") {
			tree.ServeHTTP(w, r)
			return
		}
		if pipeline := sampledBy(r.Context(), log, stream, rev); pipeline == "" || !running(r.Context(), pipeline) {
			tree.ServeHTTP(w, r)
			return
		}
		w.Header().Set("Cache-Control", "no-store")
		http.Error(w, fmt.Sprintf("%v: %s revision %d", transparency.ErrNotLeaf, stream, rev), http.StatusNotFound)
	})
}

// sampledBy returns the ID of a pipeline if the record is the request or the finding of one of its checks.
func sampledBy(ctx context.Context, log events.Log, stream string, rev uint64) string {
	for e, err := range logread.Required(log, stream).Entries(ctx, events.Span{From: max(rev, 1) - 1, Limit: 2}) {
		if err != nil || e.Rev > rev {
			break // The tree reads the same record, and reports the error.
		}
		if request, ok := e.Fact.(*eventv1.RefereeRequested); ok && request.Sample != "" {
			return request.Sample
		}
	}
	return ""
}

// mayBeRunning reports false if a pipeline is known to have ended.
func (v *views) mayBeRunning(ctx context.Context, pipeline string) bool {
	return v.awaitOpenWork(ctx) != nil || slices.Contains(v.open.OpenPipelines(), pipeline)
}
