package checks

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/x/sample"
	"github.com/shardy-network/orchestrator/actors/x/segment"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A chainCheck computes a chunk that runs in segments, from its input or from the last state that the referee has
// confirmed. Each segment is a run of its own, so other work waits for one segment at most.
//
// An early check blames nobody. That would repair the chunk before it has an outcome, and its sample would then count
// it as right. Any other check has the first wrong segment corrected, and then computes the rest by itself.
type chainCheck struct {
	referees *Referees
	job      string
	request  sample.Request

	own      segment.Chain // the referee's segments
	state    []byte        // the content of own.Source
	agreed   uint32        // the number of them that are known to equal the workers'
	diverged bool
	caught   [][]byte
}

// runChain is like runSample for a job that runs in segments, and also returns the workers that it has caught. It waits
// for the budget, and returns no ruling only if wanted ends or the stores are unavailable.
func (r *Referees) runChain(ctx, wanted context.Context, id string, q sample.Request) (sample.Answer, [][]byte) {
	c := &chainCheck{referees: r, job: id, request: q}
	if err := c.restore(wanted); err != nil {
		return unavailableOrFailed(q, err), nil
	}
	var total sample.Answer
	var result []byte
	for c.own.Outcome() == nil {
		a := c.runSegment(ctx, wanted)
		total = sample.Answer{Ruling: a.Ruling, Long: a.Long, Used: total.Used + a.Used, Delayed: total.Delayed + a.Delayed}
		if a.Ruling.GetOutcome() != eventv1.RefereeOutcome_REFEREE_OUTCOME_DECIDED {
			return total, c.caught
		}
		result = c.add(a)
		if err := c.compare(ctx, a); err != nil && !q.Early {
			return unavailableOrFailed(q, err), c.caught
		}
	}
	total.Ruling = c.own.Outcome()
	if total.Ruling.Output.Size == 0 {
		result = nil
	}
	// An early result has no Store, so a chunk that differs from it is checked again, which finds the wrong segment.
	if !q.Early && !proto.Equal(total.Ruling.Output, q.Accepted) {
		if _, err := r.cfg.Blobs.Put(ctx, result); err != nil {
			return unavailableOrFailed(q, err), c.caught
		}
	}
	return total, c.caught
}

func unavailableOrFailed(q sample.Request, err error) sample.Answer {
	if errors.Is(err, events.ErrNotFound) || errors.Is(err, events.ErrCorruptBlob) {
		return sample.Answer{Ruling: &eventv1.RecordReferee{Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_FAILED, Detail: err.Error()}}
	}
	return q.Later(maxSamplerPause)
}

// theirs returns the workers' chain, which is empty if the job does not exist yet.
func (c *chainCheck) theirs(ctx context.Context) (segment.Chain, error) {
	state, _, err := c.referees.host.Inspect(ctx, actors.JobAddress(c.job))
	j, _ := state.(job.State)
	if errors.Is(err, events.ErrNotFound) || j.Deleted != nil {
		return segment.Chain{}, nil
	}
	return j.Chain(), err
}

// restore continues from the latest confirmed state that is stored.
func (c *chainCheck) restore(ctx context.Context) error {
	theirs, err := c.theirs(ctx)
	if err != nil {
		return err
	}
	c.own = segment.Chain{Job: c.job, Spec: c.request.Spec}
	for c.agreed = theirs.Confirmed; ; c.agreed-- {
		c.own.Segments = slices.Clip(theirs.Segments[:c.agreed])
		if c.own.Source().GetSize() == 0 {
			return nil
		}
		c.state, err = c.referees.cfg.Blobs.Get(ctx, [32]byte(c.own.Source().Sha256))
		lost := errors.Is(err, events.ErrNotFound) || errors.Is(err, events.ErrCorruptBlob)
		if !lost || c.agreed == 0 {
			return err
		}
	}
}

// runSegment computes the next segment. The states stay in memory, because no fact would refer to a stored one.
func (c *chainCheck) runSegment(ctx, wanted context.Context) (a sample.Answer) {
	q := c.request
	q.Early = true
	q.Input = c.own.Input(c.state)
	q.Spec = c.own.NextSpec(segment.RefOf(q.Input))
	q.Spec.FuelLimit = c.own.RemainingFuel()
	for a.Ruling == nil && ctxtime.Sleep(wanted, min(a.Wait, maxSamplerPause)) == nil && wanted.Err() == nil {
		a = c.referees.runSample(ctx, wanted, q)
		q.Long = a.Long
		q.Interrupted = a.Interrupted
	}
	c.request.Long = a.Long
	return a
}

// add extends the referee's chain, and returns the chunk's output if the segment has it.
func (c *chainCheck) add(a sample.Answer) (result []byte) {
	run := segment.Run{Status: a.Ruling.Status, Fuel: a.Ruling.Fuel, FuelLimit: c.own.RemainingFuel(), Output: a.Output}
	s, result := job.ReadSegment(c.own, run)
	_, c.own = c.own.Record([]*eventv1.Segment{s}, a.Ruling.Diagnosis)
	if s.End == segment.State {
		c.state = a.Output
	}
	return result
}

// compare records how far the workers agree with the referee, whose latest segment has the answer a.
func (c *chainCheck) compare(ctx context.Context, a sample.Answer) error {
	if c.diverged {
		return nil
	}
	theirs, err := c.theirs(ctx)
	if err != nil {
		return err
	}
	for c.agreed < min(theirs.Len(), c.own.Len()) && !c.diverged {
		c.diverged = !sameSegment(theirs.Segments[c.agreed], c.own.Segments[c.agreed])
		if !c.diverged {
			c.agreed++
		}
	}
	if n := min(c.agreed, c.own.States()); n > theirs.Confirmed {
		c.confirm(ctx, n)
	}
	if !c.diverged || c.request.Early || c.agreed != c.own.Len()-1 {
		return nil
	}
	return c.blame(ctx, theirs.Segments[c.agreed], a)
}

// sameSegment ignores the fuel of a failure, which may depend on the limit.
func sameSegment(a, b *eventv1.Segment) bool {
	return a.Status == b.Status && proto.Equal(a.Output, b.Output) && (a.Output == nil || a.Fuel == b.Fuel)
}

// confirm ignores errors, because a confirmation only saves work after a restart.
func (c *chainCheck) confirm(ctx context.Context, n uint32) {
	if n == c.own.States() { // The job may have released that state.
		if _, err := c.referees.cfg.Blobs.Put(ctx, c.state); err != nil {
			return
		}
	}
	confirm := &eventv1.ConfirmSegments{Length: n, State: c.own.Segments[n-1].Output}
	_, _ = c.referees.host.Perform(ctx, actors.JobAddress(c.job), &eventv1.Command{
		Kind: &eventv1.Command_ConfirmSegments{ConfirmSegments: confirm},
	})
}

// blame gives the referee's result to the job of the first wrong segment.
func (c *chainCheck) blame(ctx context.Context, wrong *eventv1.Segment, a sample.Answer) error {
	if _, err := c.referees.cfg.Blobs.Put(ctx, a.Output); err != nil {
		return err
	}
	review := &eventv1.ReviewJob{Sample: cmp.Or(c.request.Spec.Pipeline, c.job), Ruling: a.Ruling}
	_, err := c.referees.host.Perform(ctx, actors.JobAddress(wrong.Job), &eventv1.Command{
		Kind: &eventv1.Command_ReviewJob{ReviewJob: review},
	})
	if err != nil && !errors.Is(err, actors.ErrDeleted) {
		return err
	}
	for _, w := range wrong.Workers {
		c.caught = append(c.caught, w.Worker)
	}
	// The segment tells only the job that has submitted it, and only if it had a verdict.
	drop := &eventv1.DropSegments{Index: c.agreed, Job: wrong.Job, IfOpen: true}
	_, err = c.referees.host.Perform(ctx, actors.JobAddress(c.job), &eventv1.Command{
		Kind: &eventv1.Command_DropSegments{DropSegments: drop},
	})
	return err
}
