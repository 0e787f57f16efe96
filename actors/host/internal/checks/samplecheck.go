package checks

import (
	"context"
	"errors"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/actors/verification/quorum"
	"github.com/shardy-network/orchestrator/actors/verification/sample"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A runningCheck is one check of a sample, on its way through the referee and the jobs.
type runningCheck struct {
	sample.Check
	draw    context.Context // see sampler.draw
	request sample.Request
	answer  sample.Answer
	ran     bool     // the referee was asked
	begun   bool     // the referee has begun to compute it
	running bool     // the sampler counts it as a run in progress
	caught  [][]byte // the workers of the first job that the result refutes
	err     error    // of recording the result
}

func (c *runningCheck) hasResult() bool {
	return c.answer.Ruling.GetOutcome() == eventv1.RefereeOutcome_REFEREE_OUTCOME_DECIDED
}

// output returns the referee's output, or nil if the module fails.
func (c *runningCheck) output() *eventv1.BlobRef {
	if r := c.answer.Ruling; r.Status == eventv1.ResultStatus_RESULT_STATUS_OK && r.Misfit == 0 {
		return r.Output
	}
	return nil
}

// runCheck runs on a goroutine of its own, and uses only the sampler's constant fields.
func (s *sampler) runCheck(ctx context.Context, c runningCheck) {
	report := func(to chan<- runningCheck) {
		select {
		case to <- c:
		case <-ctx.Done():
		}
	}
	c.reportProgress(ctx, s.running)
	c.reportAdvances(ctx, s.advanced)
	if c.Submission != nil {
		s.computeEarly(ctx, &c)
		report(s.computed)
		if ctx.Err() == nil || !c.hasResult() {
			return
		}
		c.Early = new(c.early()) // The planner has ended, and cannot compare the result any more.
	}
	s.compute(ctx, &c)
	report(s.computed)
	// After the pipeline has ended, a result matters only if it corrects a verdict.
	if !c.hasResult() || ctx.Err() != nil && len(c.caught) == 0 {
		return
	}
	for _, id := range c.Jobs {
		review := &eventv1.ReviewJob{Sample: s.pipeline.ID, Ruling: c.answer.Ruling}
		_, err := s.samples.host.Perform(s.samples.ctx, actors.JobAddress(id), &eventv1.Command{
			Kind: &eventv1.Command_ReviewJob{ReviewJob: review},
		})
		if err != nil && !errors.Is(err, actors.ErrDeleted) { // A reused verdict outlives its job's content.
			c.err = err
		}
	}
	report(s.recorded)
}

// reportProgress sends true to the channel when the run begins or continues, and false when it stalls.
func (c *runningCheck) reportProgress(ctx context.Context, to chan<- bool) {
	report := func(running bool) {
		if c.running == running {
			return
		}
		c.running = running
		select {
		case to <- running:
		case <-ctx.Done():
		}
	}
	c.request.Begins = func() {
		c.begun = true
		report(true)
	}
	c.request.Stalls = func() { report(false) }
}

func (c *runningCheck) early() sample.Early {
	return sample.Early{Spec: c.request.Spec, Ruling: c.answer.Ruling, Store: c.answer.Store}
}

// ask has the referee compute a check. The run waits for the first check of a draw once that has begun, so an
// interrupted one is repeated here, and may then overdraw the budget. The planner repeats all others.
func (s *sampler) ask(ctx context.Context, c *runningCheck) {
	c.ran = true
	s.askOnce(ctx, c)
	for c.First && c.begun && c.answer.Ruling == nil && c.answer.Wait <= maxBudgetWait {
		last := c.answer
		if ctxtime.Sleep(c.draw, min(last.Wait, maxSamplerPause)) != nil || c.draw.Err() != nil {
			return
		}
		c.request.Long = last.Long
		c.request.Interrupted = last.Interrupted
		c.request.Overdraws = true
		s.askOnce(ctx, c)
		c.answer.Used += last.Used
		c.answer.Delayed += last.Delayed
	}
}

func (s *sampler) askOnce(ctx context.Context, c *runningCheck) {
	if spec := c.request.Spec; segment.Chained(spec) && segment.Fits(spec) {
		c.request.Spec = proto.CloneOf(spec)
		c.request.Spec.Pipeline = s.pipeline.ID // The pipeline of a reused job may have been deleted.
		c.answer, c.caught = s.samples.referees.runChain(s.samples.ctx, c.draw, c.Jobs[0], c.request)
		return
	}
	c.answer = s.samples.referees.runSample(s.samples.ctx, ctx, c.request)
}

// computeEarly sets the answer for a chunk without an outcome.
func (s *sampler) computeEarly(ctx context.Context, c *runningCheck) {
	spec, err := s.samples.host.ChunkSpec(*c.Submission)
	if err != nil {
		c.answer.Ruling = &eventv1.RecordReferee{Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_FAILED, Detail: err.Error()}
		return
	}
	c.request.Spec = spec
	c.request.Early = true
	s.ask(ctx, c)
}

// compute sets the check's answer, and the workers that it refutes.
func (s *sampler) compute(ctx context.Context, c *runningCheck) {
	state, _, err := s.samples.host.Inspect(s.samples.ctx, actors.JobAddress(c.Jobs[0]))
	j, _ := state.(job.State)
	if err != nil || j.Spec == nil || c.Submission != nil && (j.Phase != job.Verified || j.Deleted != nil) {
		c.answer = c.request.Later(samplerTick)
		return
	}
	switch e := c.Early; {
	case j.Phase == job.Verified && j.Checked() && j.Deleted == nil:
		c.answer.Ruling = &eventv1.RecordReferee{
			Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_DECIDED,
			Status:  eventv1.ResultStatus_RESULT_STATUS_OK,
			Output:  j.Verdict.Output,
			Fuel:    j.Verdict.Fuel,
		}
		return
	case e != nil && e.Decides(j.Spec, j.Verdict) && (e.Confirms(j.Verdict) || e.Store != nil && e.Store() == nil):
		c.answer.Ruling = e.Ruling
	default:
		c.request.Spec = j.Spec
		c.request.Early = false
		c.request.Accepted = j.Verdict.GetOutput()
		s.ask(ctx, c)
	}
	if !c.hasResult() {
		return
	}
	right := quorum.Checksum(c.answer.Ruling.Status, c.answer.Ruling.Fuel, c.answer.Ruling.Output)
	for _, slot := range j.Slots {
		if slot.Phase == job.SlotReturned && slot.Result.Checksum != right {
			c.caught = append(c.caught, slot.Result.Worker)
		}
	}
}
