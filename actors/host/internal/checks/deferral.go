package checks

import (
	"context"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/verification/sample"
)

// An advance is the progress of a running check, on its way to the sampler.
type advance struct {
	check    sample.Check
	progress sample.Progress
}

// reportAdvances sends the progress of the check's runs to the channel.
func (c *runningCheck) reportAdvances(ctx context.Context, to chan<- advance) {
	check := c.Check
	c.request.Advances = func(p sample.Progress) {
		select {
		case to <- advance{check: check, progress: p}:
		case <-ctx.Done():
		}
	}
}

// deferLongCheck tells the pipeline if its first check needs hours more. After a failure, a later call tries again.
func (s *sampler) deferLongCheck(ctx context.Context) {
	id, ok := s.planner.Deferrable(s.now())
	if !ok || s.recording > 0 || s.now() < s.deferralAt {
		return
	}
	s.deferralAt = s.now() + deferralInterval
	if err := s.sendDeferral(ctx, id); err != nil && ctx.Err() == nil {
		s.samples.cfg.Logger.Debug("cannot defer a pipeline's first check; trying again", "pipeline", s.pipeline.ID, "error", err)
	}
}

func (s *sampler) sendDeferral(ctx context.Context, id string) error {
	state, _, err := s.samples.host.Inspect(ctx, actors.JobAddress(id))
	if err != nil {
		return err
	}
	j, _ := state.(job.State)
	total := max(j.Verdict.GetFuel(), j.Chain().Last().GetUsed()) // A chunk that has failed has no verdict.
	if err := s.learnCatches(ctx, true); err != nil {
		return err
	}
	s.observeLatest()
	cmd := s.planner.Deferral(id, total, s.now())
	if cmd == nil {
		return nil
	}
	if _, err := s.samples.host.Perform(ctx, s.pipeline, cmd); err != nil {
		return err
	}
	s.planner.Deferred(s.now())
	return nil
}
