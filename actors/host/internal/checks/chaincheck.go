package checks

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/host/stored"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/actors/segment/longchunk"
	"github.com/shardy-network/orchestrator/actors/verification/sample"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/framing"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const (
	// maxOverdraft is the CPU time for which a check that somebody waits for may exceed the budget. The check of a whole
	// chunk can take as long.
	maxOverdraft = time.Hour
	// maxBudgetWait is the longest wait for the budget in the middle of a chunk.
	maxBudgetWait = 24 * time.Hour
	// maxSegmentRuns limits the runs of a segment whose sandbox keeps failing.
	maxSegmentRuns = 3
)

// A chainCheck computes a chunk that runs in segments, from its input or from the last state that the referee has
// confirmed. Each segment is a run of its own, so other work waits for one segment at most.
//
// An early check ends at the first difference, and blames nobody. That would repair the chunk before it has an outcome,
// and its sample would then count it as right. Its result has no Store, so the chunk is checked again unless the two are
// equal, and the sample waits for that.
//
// Any other check has the first wrong segment corrected, and then computes the rest by itself.
type chainCheck struct {
	referees *Referees
	job      string
	request  sample.Request

	own      segment.Chain   // the referee's segments
	state    stored.Content  // the content of own.Source
	input    stored.Content  // of the latest segment; derives from state or spent
	trailer  framing.Trailer // of input
	spent    stored.Content  // the state that the latest segment has replaced, or else its output
	used     time.Duration
	begun    bool // a segment has been computed
	diverged bool
	stuck    bool // the workers' states are right, but they have not been able to continue
	caught   [][]byte
}

// runChain is like runSample for a job that runs in segments, and also returns the workers that it has caught.
func (r *Referees) runChain(ctx, wanted context.Context, id string, q sample.Request) (sample.Answer, [][]byte) {
	c := &chainCheck{referees: r, job: id, request: q, state: stored.Bytes(nil), spent: stored.Bytes(nil)}
	defer c.release()
	if !q.Early {
		r.chains.Store(id, c)
		defer r.chains.CompareAndDelete(id, c)
	}
	a, err := c.run(ctx, wanted)
	if err != nil {
		a = unavailableOrFailed(q, err)
	}
	return sample.Answer{Ruling: a.Ruling, Wait: a.Wait, Long: a.Long, Used: c.used}, c.caught
}

func (c *chainCheck) release() {
	c.state.Release()
	c.spent.Release()
}

// stuckDetail is the detail of the ruling for a chain that is stuck. The referee does not finish such chunks.
const stuckDetail = "the states are right, but no worker has computed the next segment"

func (c *chainCheck) run(ctx, wanted context.Context) (a sample.Answer, err error) {
	c.own = segment.Chain{Job: c.job, Spec: c.request.Spec}
	for c.own.Outcome() == nil && !c.stuck {
		c.spent.Release()
		if err := c.restore(wanted); err != nil && !c.begun {
			return a, err
		}
		c.input, err = stored.NextInput(c.own, c.state)
		if err != nil {
			return a, err
		}
		a = c.runSegment(ctx, wanted)
		if a.Ruling.GetOutcome() != eventv1.RefereeOutcome_REFEREE_OUTCOME_DECIDED {
			return a, nil
		}
		if err := c.add(a); err != nil {
			return a, err
		}
		if err := c.compare(ctx, a); err != nil && !c.request.Early {
			return a, err
		}
		c.advance(c.own.Last().GetUsed())
		if c.diverged && c.request.Early {
			a.Ruling = &eventv1.RecordReferee{Outcome: a.Ruling.Outcome} // It equals no outcome.
			return a, nil
		}
	}
	a.Ruling = cmp.Or(c.own.Outcome(), &eventv1.RecordReferee{Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_FAILED, Detail: stuckDetail})
	if output := a.Ruling.Output; output != nil && !c.request.Early && !proto.Equal(output, c.request.Accepted) {
		err = stored.Put(ctx, c.referees.cfg.Blobs, stored.Prefix(output, a.Output))
	}
	return a, err
}

// advance reports the fuel that the referee has used since the chunk's input.
func (c *chainCheck) advance(fuel uint64) {
	if c.request.Advances != nil {
		c.request.Advances(sample.Progress{Fuel: fuel, Differs: c.diverged})
	}
}

func unavailableOrFailed(q sample.Request, err error) sample.Answer {
	if stored.IsLost(err) || errors.Is(err, stored.ErrNoTempSpace) {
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
	theirs := j.Chain()
	if j.Phase != job.Open { // A sample needs the result of a chunk that has failed.
		theirs.Undecided = 0
	}
	return theirs, err
}

// restore copies the latest confirmed state that is stored, if it is ahead of this check, or else the input at the start.
// It precedes every segment, because the check of a resumed chunk can begin before its job has taken over the states.
func (c *chainCheck) restore(ctx context.Context) error {
	theirs, err := c.theirs(ctx)
	if err != nil || c.diverged {
		return err
	}
	for n := theirs.Confirmed; n > c.own.Len() || c.own.Len() == 0; n-- {
		from := c.own
		from.Segments = slices.Clip(theirs.Segments[:n])
		if from.Source().GetSize() == 0 {
			return nil
		}
		state, err := stored.Copy(ctx, c.referees.cfg.Blobs, from.Source())
		if err == nil {
			c.own = from
			c.state.Release()
			c.state = state
		}
		if !stored.IsLost(err) || n == 0 {
			return err
		}
	}
	return nil
}

// runSegment computes the next segment. The states stay in temporary files, because no fact would refer to a stored one.
func (c *chainCheck) runSegment(ctx, wanted context.Context) (a sample.Answer) {
	q := c.request
	q.Early = true
	q.Input = c.input
	c.trailer = c.own.Trailer()
	q.Trailer = c.trailer
	q.Chunk = c.own.Spec.Input
	q.Spec = c.own.NextSpec(c.input.Ref())
	q.Spec.FuelLimit = c.own.RemainingFuel()
	before := c.own.Last().GetUsed()
	q.Advances = func(p sample.Progress) { c.advance(before + p.Fuel) }
	q.Overdraws = q.Awaited && (c.begun || q.Overdraws) && c.used < maxOverdraft
	for failures := 0; ; {
		a = c.referees.runSample(ctx, wanted, q)
		c.used += a.Used
		c.request.Long = a.Long
		q.Long = a.Long
		q.Interrupted = a.Interrupted
		switch {
		case a.Ruling.GetOutcome() == eventv1.RefereeOutcome_REFEREE_OUTCOME_FAILED && failures+1 < maxSegmentRuns:
			failures++
			a.Wait = maxSamplerPause
		case a.Ruling != nil, a.Wait > maxBudgetWait, a.Wait > 0 && !c.begun && q.Begins != nil:
			c.begun = true
			return a // A sample that has not begun waits in its planner, which may give up.
		}
		if ctxtime.Sleep(wanted, min(a.Wait, maxSamplerPause)) != nil || wanted.Err() != nil {
			return q.Later(0)
		}
	}
}

// add extends the referee's chain, and takes over the answer's output.
func (c *chainCheck) add(a sample.Answer) error {
	c.spent = a.Output
	output, err := stored.Scan(c.own, a.Output)
	if err != nil {
		return err
	}
	s := c.own.Read(segment.Run{Status: a.Ruling.Status, Fuel: a.Ruling.Fuel, FuelLimit: c.own.RemainingFuel(), Output: output})
	_, c.own = c.own.Record([]*eventv1.Segment{s}, longchunk.Diagnosis(c.own, s, output, a.Ruling.Diagnosis))
	if s.End == segment.State {
		c.spent = c.state
		c.state = a.Output
	}
	return nil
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
	agreed := uint32(0) // Segments may have been dropped, so the comparison begins again each time.
	for agreed < min(theirs.Len(), c.own.Len()) && sameSegment(theirs.Segments[agreed], c.own.Segments[agreed]) {
		agreed++
	}
	c.diverged = agreed < min(theirs.Len(), c.own.Len())
	c.stuck = agreed == theirs.Len() && theirs.Undecided >= segment.MaxUndecided && !c.request.Early
	if n := min(agreed, c.own.States()); n > theirs.Confirmed {
		c.confirm(ctx, n)
	}
	if !c.diverged || c.request.Early || agreed != c.own.Len()-1 {
		return nil
	}
	return c.blame(ctx, theirs.Segments[agreed], a)
}

// sameSegment ignores the fuel of a failure, which may depend on the limit, and that of a segment with less memory,
// whose price of saving is lower.
func sameSegment(a, b *eventv1.Segment) bool {
	return a.Status == b.Status && proto.Equal(a.Output, b.Output) && (a.Output == nil || a.LessMemory || b.LessMemory || a.Fuel == b.Fuel)
}

// confirm ignores errors, because a confirmation only saves work after a restart.
func (c *chainCheck) confirm(ctx context.Context, n uint32) {
	if n == c.own.States() { // The job may have released that state.
		if err := stored.Put(ctx, c.referees.cfg.Blobs, c.state); err != nil {
			return
		}
	}
	confirm := &eventv1.ConfirmSegments{Length: n, State: c.own.Segments[n-1].Output}
	_, _ = c.referees.host.Perform(ctx, actors.JobAddress(c.job), &eventv1.Command{
		Kind: &eventv1.Command_ConfirmSegments{ConfirmSegments: confirm},
	})
}

// blame has the first wrong segment corrected, and removes it from the chain.
func (c *chainCheck) blame(ctx context.Context, wrong *eventv1.Segment, a sample.Answer) error {
	refuted, err := c.review(ctx, wrong, a)
	if err != nil {
		return err
	}
	if refuted {
		for _, w := range wrong.Workers {
			c.caught = append(c.caught, w.Worker)
		}
	}
	// The segment tells only the job that has submitted it, and only if it had a verdict.
	drop := &eventv1.DropSegments{Index: c.own.Len() - 1, Job: wrong.Job}
	_, err = c.referees.host.Perform(ctx, actors.JobAddress(c.job), &eventv1.Command{
		Kind: &eventv1.Command_DropSegments{DropSegments: drop},
	})
	return err
}

// review gives the referee's result to the job of the first wrong segment, and reports whether that refutes its
// workers. It need not if they had less memory, because a program that reads beyond its own can see the size.
func (c *chainCheck) review(ctx context.Context, wrong *eventv1.Segment, a sample.Answer) (refuted bool, err error) {
	state, _, err := c.referees.host.Inspect(ctx, actors.JobAddress(wrong.Job))
	if err != nil {
		return false, err
	}
	j := state.(job.State)
	if !j.RecordsRuling(a.Ruling) { // No fact would refer to the stored output.
		return !wrong.LessMemory, nil
	}
	if spec := j.Spec; a.Ruling.Fuel > spec.FuelLimit || wrong.LessMemory { // The workers had less fuel or less memory.
		a = c.referees.runSample(ctx, ctx, sample.Request{
			Spec: spec, Input: c.input, Trailer: c.trailer, Chunk: c.own.Spec.Input, Early: true, Long: true, Overdraws: true,
		})
		if a.Ruling.GetOutcome() != eventv1.RefereeOutcome_REFEREE_OUTCOME_DECIDED {
			return false, events.ErrUnavailable
		}
		defer a.Output.Release()
	}
	if err := stored.Put(ctx, c.referees.cfg.Blobs, a.Output); err != nil {
		return false, err
	}
	review := &eventv1.ReviewJob{Sample: cmp.Or(c.request.Spec.Pipeline, c.job), Ruling: a.Ruling}
	_, err = c.referees.host.Perform(ctx, actors.JobAddress(wrong.Job), &eventv1.Command{
		Kind: &eventv1.Command_ReviewJob{ReviewJob: review},
	})
	if err != nil && !errors.Is(err, actors.ErrDeleted) {
		return false, err
	}
	return !wrong.LessMemory || !proto.Equal(a.Ruling.Output, wrong.Output), nil
}
