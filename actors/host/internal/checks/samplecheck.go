package checks

import (
	"context"
	"errors"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/quorum"
	"github.com/shardy-network/orchestrator/actors/x/sample"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A runningCheck is one check of a sample, on its way through the referee and the jobs.
type runningCheck struct {
	sample.Check
	request sample.Request
	answer  sample.Answer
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

// compute sets the check's answer, and the workers that it refutes.
func (s *sampler) compute(ctx context.Context, c *runningCheck) {
	state, _, err := s.samples.host.Inspect(ctx, actors.JobAddress(c.Jobs[0]))
	if err != nil {
		c.answer = sample.Answer{Wait: samplerTick, Long: c.request.Long}
		return
	}
	j := state.(job.State)
	c.request.Spec = j.Spec
	c.request.Accepted = j.Verdict.GetOutput()
	if j.Phase == job.Verified && j.Checked() && j.Deleted == nil {
		c.answer.Long = c.request.Long
		c.answer.Ruling = &eventv1.RecordReferee{
			Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_DECIDED,
			Status:  eventv1.ResultStatus_RESULT_STATUS_OK,
			Output:  j.Verdict.Output,
			Fuel:    j.Verdict.Fuel,
		}
		return
	}
	c.answer = s.samples.referees.runSample(ctx, c.request)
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

// A SampleRunner is a Referee with a budget for samples. The orchestrator's referee documents its methods.
type SampleRunner interface {
	Machines() int
	RunSample(ctx, wanted context.Context, q sample.Request) sample.Answer
}

// sampleGrace is how long a run goes on when it is no longer wanted. Stopping it restarts the sandbox.
const sampleGrace = time.Second

func (r *Referees) machines() int {
	switch referee := r.cfg.Referee.(type) {
	case nil:
		return 0
	case SampleRunner:
		return referee.Machines()
	}
	return 1
}

// runSample waits until the referee has nothing more urgent to do, and computes a chunk. The waiting
// pipelines take turns. A long run gives way to any other request for its sandbox.
func (r *Referees) runSample(wanted context.Context, q sample.Request) sample.Answer {
	queues := r.short
	if q.Long {
		queues = r.long
	}
	answer := make(chan sample.Answer, 1)
	run := func(ctx context.Context) {
		running, stop := context.WithCancel(ctx)
		defer stop()
		defer context.AfterFunc(wanted, func() { time.AfterFunc(sampleGrace, stop) })()
		if q.Long {
			r.longSample.Store(&stop)
			if queues.waiting() > 0 {
				stop()
			}
		}
		answer <- r.answer(ctx, running, q)
	}
	select {
	case queues.samples <- request{run: run}:
		return <-answer
	case <-wanted.Done():
		return sample.Answer{}
	}
}

func (r *Referees) answer(ctx, wanted context.Context, q sample.Request) sample.Answer {
	if runner, ok := r.cfg.Referee.(SampleRunner); ok {
		return runner.RunSample(ctx, wanted, q)
	}
	ruling := r.cfg.Referee.Run(wanted, q.Spec, true)
	if ruling.GetOutcome() == eventv1.RefereeOutcome_REFEREE_OUTCOME_NO_BUDGET {
		return sample.Answer{Wait: maxSamplerPause}
	}
	return sample.Answer{Ruling: ruling}
}
