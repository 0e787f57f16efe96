package orchestrator

import (
	"context"
	"net/http"
	"strings"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/projections/transparency"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// withholdChecks keeps the samples of pipelines secret. Proofs are public, and a worker knows the IDs of its jobs, so
// the length of a job's stream would tell it whether the referee has checked that job. A lookup by stream therefore
// finds no record that follows the verdict of a pipeline's job. Hiding only the check would leave a visible gap.
//
// The records stay hidden when the pipeline has ended, because its draw continues if it is resumed, or if the operator
// returns to a copy of the disk. Anyone who has such a record can request its proof by position.
func withholdChecks(tree *transparency.Tree, log events.Log) http.Handler {
	return tree.HandlerHiding(func(ctx context.Context, stream string, rev uint64) (bool, error) {
		if !strings.HasPrefix(stream, actors.JobType+"-") {
			return false, nil
		}
		return mayShowCheck(ctx, log, stream, rev)
	})
}

// mayShowCheck reports whether a job belongs to a pipeline, and was verified before the given revision. A job in
// segments records checks while it is open, so only its submission is shown. The function reads no further than the
// verdict, and the limits on a job's rounds and replicas bound the records before that.
func mayShowCheck(ctx context.Context, log events.Log, stream string, rev uint64) (bool, error) {
	for e, err := range logread.Required(log, stream).Entries(ctx, events.Span{}) {
		if err != nil || e.Rev >= rev {
			return false, err
		}
		switch f := e.Fact.(type) {
		case *eventv1.JobSubmitted:
			if f.Spec.GetPipeline() == "" {
				return false, nil
			}
			if segment.Chained(f.Spec) {
				return true, nil
			}
		case *eventv1.TaskVerified:
			return true, nil
		}
	}
	return false, nil
}
