package operatortest

import (
	"context"
	"strings"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// ReuseVerdicts lets later pipelines reuse verdicts. Without it every chunk is computed, so that a
// test can use equal inputs freely.
func (w *World) ReuseVerdicts() { w.reuses.Store(true) }

func (w *World) findVerdicts(ctx context.Context, keys []job.ReuseKey, _ bool) ([]string, error) {
	if !w.reuses.Load() {
		return nil, nil
	}
	return FindVerdicts(ctx, w.Log, keys)
}

// FindVerdicts scans the whole log for the job that was verified last with each key.
func FindVerdicts(ctx context.Context, log events.Log, keys []job.ReuseKey) ([]string, error) {
	submitted, verified := map[string]job.ReuseKey{}, map[job.ReuseKey]string{}
	for r, err := range log.ReadAll(ctx, 0, events.Filter{Types: []string{"JobSubmitted", "TaskVerified"}}) {
		if err != nil {
			return nil, err
		}
		fact, err := events.Decode(r)
		if err != nil {
			return nil, err
		}
		if f, ok := fact.(*eventv1.JobSubmitted); ok {
			submitted[r.Stream] = job.ReuseKeyOf(f.Spec)
		} else {
			verified[submitted[r.Stream]] = strings.TrimPrefix(r.Stream, actors.JobType+"-")
		}
	}
	jobs := make([]string, len(keys))
	for i, key := range keys {
		jobs[i] = verified[key]
	}
	return jobs, nil
}
