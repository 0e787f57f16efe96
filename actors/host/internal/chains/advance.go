package chains

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/actors/segment/longchunk"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// advance takes the next step of a chain.
func (r *Runner) advance(ctx context.Context, c segment.Chain) error {
	if r.cfg.Clustered {
		r.poll(c.Job)
	}
	current, err := r.inspect(ctx, c.NextJob())
	switch {
	case err != nil || current.Phase == job.Open:
		return err
	case current.Phase != job.Absent:
		return r.record(ctx, c, &current)
	}
	if done, err := r.takeOver(ctx, c); done || err != nil {
		return err
	}
	return r.submit(ctx, c)
}

// submit submits the next segment. If its state is gone, the chain returns to the latest one that is stored.
func (r *Runner) submit(ctx context.Context, c segment.Chain) error {
	input, err := r.storeInput(ctx, c)
	switch {
	case err != nil:
		return err
	case input == nil && c.States() == 0:
		lost := segment.Lost(c.NextJob(), "the job's input is damaged or missing in the blob store; submit the work again")
		return r.report(ctx, c.Job, &eventv1.RecordSegments{Serial: c.Serial, Index: c.Len(), Segments: []*eventv1.Segment{lost}})
	case input == nil:
		n, err := r.upToStored(ctx, c.Segments[:c.States()-1])
		if err != nil {
			return err
		}
		return r.drop(ctx, c.Job, uint32(n), c.Segments[n])
	}
	submit := &eventv1.SubmitJob{Spec: c.NextSpec(input)}
	submit.Spec.Segment.Workers, submit.Policy = c.Place()
	if !fitsMaxTimeout(c, submit.Spec.FuelLimit) { // Its timeout then follows from its fuel alone.
		submit.Policy = proto.CloneOf(submit.Policy)
		submit.Policy.MaxExecutionTimeoutMs = policy.MaxTimeoutMs
	}
	return r.command(ctx, c.NextJob(), &eventv1.Command{Kind: &eventv1.Command_SubmitJob{SubmitJob: submit}})
}

// fitsMaxTimeout reports whether the policy's maximum timeout suffices for the next segment. That maximum limits the wait
// for a silent worker, so it stays for a short segment that is expected to stop long before its fuel limit.
func fitsMaxTimeout(c segment.Chain, fuelLimit uint64) bool {
	const fuelPerMs = 10_000_000 // on a fast worker
	stopsInTime := c.Overruns == 0 && c.Last().GetEnd() != segment.TooLarge
	allowedMs := c.Policy.GetMaxExecutionTimeoutMs() / max(c.Policy.GetExecutionSlack(), 1)
	return stopsInTime && fuelLimit/fuelPerMs <= uint64(allowedMs)
}

// record reports a segment that has ended.
func (r *Runner) record(ctx context.Context, c segment.Chain, ended *job.State) error {
	output, stored, err := r.scan(ctx, c, ended.Verdict.GetOutput())
	if err != nil {
		return err
	}
	s := ended.ScannedSegment(c, output)
	if !stored {
		s = segment.Lost(ended.ID, "a state is damaged or missing in the blob store")
	}
	if s.End == segment.Result {
		if dropped, err := r.dropCorrected(ctx, c); dropped || err != nil {
			return err
		}
		if err := r.storeResult(ctx, s); err != nil {
			return err
		}
	}
	if err := r.discard(ctx, ended); err != nil {
		return err
	}
	if s.Disputed && !s.Checked && s.Output != nil { // A sample would resolve the dispute by computing the whole chunk.
		review := &eventv1.Command_ReviewJob{ReviewJob: &eventv1.ReviewJob{Outvoted: true}}
		if err := r.command(ctx, s.Job, &eventv1.Command{Kind: review}); err != nil && !errors.Is(err, actors.ErrDeleted) {
			return err
		}
	}
	report := &eventv1.RecordSegments{Serial: c.Serial, Index: c.Len(), Segments: []*eventv1.Segment{s}}
	report.Diagnosis = longchunk.Diagnosis(c, s, output, ended.Diagnosis())
	if err := r.report(ctx, c.Job, report); err != nil || s.Output == nil {
		return err
	}
	// A correction may have reached the job before this report did.
	if stands, err := r.stands(ctx, s); stands || err != nil {
		return err
	}
	return r.drop(ctx, c.Job, c.Len(), s)
}

// stands reports whether a segment still has the verdict that a chain has recorded.
func (r *Runner) stands(ctx context.Context, s *eventv1.Segment) (bool, error) {
	j, err := r.inspect(ctx, s.Job)
	return proto.Equal(j.Verdict.GetOutput(), s.Output), err
}

func (r *Runner) discard(ctx context.Context, s *job.State) error {
	if s.Phase != job.DeadLettered {
		return nil
	}
	return r.command(ctx, s.ID, s.DiscardSegment())
}

// cancel sends nothing to a segment that has ended. It would notify its job, which would cancel it again.
func (r *Runner) cancel(ctx context.Context, id string) error {
	s, err := r.inspect(ctx, id)
	if err != nil || s.Phase != job.Open {
		return cmp.Or(err, r.discard(ctx, &s))
	}
	cancel := &eventv1.CancelJob{By: "segments", Reason: "its chunk no longer needs this segment"}
	err = r.command(ctx, id, &eventv1.Command{Kind: &eventv1.Command_CancelJob{CancelJob: cancel}})
	if errors.Is(err, job.ErrDecided) || errors.Is(err, job.ErrDeadLettered) {
		return nil
	}
	return err
}

// upToStored returns the length of the longest beginning of some segments whose last state is stored.
func (r *Runner) upToStored(ctx context.Context, states []*eventv1.Segment) (int, error) {
	for i, s := range slices.Backward(states) {
		if stored, err := r.hasState(ctx, s); stored || err != nil {
			return i + 1, err
		}
	}
	return 0, nil
}

// inspect returns the zero state for a job that does not exist.
func (r *Runner) inspect(ctx context.Context, id string) (job.State, error) {
	state, _, err := r.host.Inspect(ctx, actors.JobAddress(id))
	s, _ := state.(job.State)
	if errors.Is(err, events.ErrNotFound) {
		err = nil
	}
	return s, err
}

func (r *Runner) report(ctx context.Context, id string, c *eventv1.RecordSegments) error {
	return r.command(ctx, id, &eventv1.Command{Kind: &eventv1.Command_RecordSegments{RecordSegments: c}})
}

func (r *Runner) drop(ctx context.Context, id string, index uint32, s *eventv1.Segment) error {
	drop := &eventv1.DropSegments{Index: index, Job: s.Job}
	return r.command(ctx, id, &eventv1.Command{Kind: &eventv1.Command_DropSegments{DropSegments: drop}})
}

func (r *Runner) command(ctx context.Context, id string, cmd *eventv1.Command) error {
	_, err := r.host.Perform(ctx, actors.JobAddress(id), cmd)
	return err
}
