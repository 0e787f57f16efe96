package host

import (
	"fmt"

	"golang.org/x/sync/errgroup"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/verification/sample"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// recompute submits the jobs that compute distrusted chunks again. They reuse no verdict, and do not
// wait for their tenant's quota, because the pipeline's own jobs may have used it up.
func (c *chunkRunner) recompute(x actors.RecomputeChunks) error {
	ids := make([]string, len(x.Jobs))
	specs := make([]*eventv1.JobSpec, len(x.Jobs))
	var reads errgroup.Group
	reads.SetLimit(parallelVerdictChecks)
	for i, r := range x.Jobs {
		ids[i] = r.Job
		reads.Go(func() error {
			state, _, err := c.host.Inspect(c.host.ctx, actors.JobAddress(r.Original))
			if err != nil {
				return fmt.Errorf("recompute chunk %d: %w", r.Chunk, err)
			}
			specs[i] = sample.RecomputationSpec(x, r, state.(job.State).Spec)
			return nil
		})
	}
	if err := reads.Wait(); err != nil {
		return err
	}
	return c.submitJobs(x.Work.Policy, ids, specs)
}
