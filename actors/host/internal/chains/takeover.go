package chains

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/pipeline/chunkstate"
	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/events/logread"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// This file lets a job take over the segments of an earlier job of its chunk: one that was edited, that belongs to the
// pipeline before a resumption, or that is computed again because one of its workers was caught. A resumption may have
// raised the memory.

// maxEarlierJobs limits the search for that job.
const maxEarlierJobs = 16

// takeOver records the earlier job's segments that follow from the chain's state, and reports whether there were any.
func (r *Runner) takeOver(ctx context.Context, c segment.Chain) (bool, error) {
	if len(earlierJobs(c.Spec)) == 0 || r.exhausted.Contains(c.Job) {
		return false, nil
	}
	earlier, err := r.earlierChain(ctx, c)
	if err != nil {
		return false, err
	}
	stored, err := r.upToStored(ctx, earlier.Segments)
	if err != nil {
		return false, err
	}
	if uint32(stored) <= c.Len() || !proto.Equal(earlier.At(c.Len()-1).GetOutput(), c.Last().GetOutput()) {
		r.exhausted.Add(c.Job, struct{}{})
		return false, nil
	}
	segments, err := r.usable(ctx, c, earlier)
	if err != nil {
		return false, err
	}
	serial := c.Serial
	index := c.Len()
	for batch := range slices.Chunk(segments, segment.MaxBatch) {
		if err := r.report(ctx, c.Job, &eventv1.RecordSegments{Serial: serial, Index: index, Segments: batch}); err != nil {
			return false, err
		}
		serial++
		index += uint32(len(batch))
	}
	if n := min(earlier.Confirmed, index); c.Len() < n && !segments[n-1-c.Len()].Released {
		confirm := &eventv1.ConfirmSegments{Length: n, State: earlier.Segments[n-1].Output}
		return true, r.command(ctx, c.Job, &eventv1.Command{Kind: &eventv1.Command_ConfirmSegments{ConfirmSegments: confirm}})
	}
	return len(segments) > 0, nil
}

// dropCorrected drops the first segment that has been corrected since it was taken over, and reports whether there is
// one. A segment reports its correction only to the job that has submitted it.
func (r *Runner) dropCorrected(ctx context.Context, c segment.Chain) (bool, error) {
	if len(earlierJobs(c.Spec)) == 0 {
		return false, nil
	}
	for i, s := range c.Segments {
		stands, err := r.stands(ctx, s)
		if err != nil {
			return false, err
		}
		if !stands {
			return true, r.drop(ctx, c.Job, uint32(i), s)
		}
	}
	return false, nil
}

// earlierChain returns the longest chain that c may take over, or the zero value.
func (r *Runner) earlierChain(ctx context.Context, c segment.Chain) (segment.Chain, error) {
	var chains []segment.Chain
	ids := earlierJobs(c.Spec)
	for i := 0; i < min(len(ids), 2*maxEarlierJobs); i++ {
		j, err := r.inspect(ctx, ids[i])
		if err != nil {
			return segment.Chain{}, err
		}
		if j.ReplacedBy != "" && j.ReplacedBy != c.Job {
			ids = append(ids, j.ReplacedBy)
		}
		if j.MayTakeOver(c) {
			chains = append(chains, j.Chain())
		}
	}
	return c.Inheritance(chains), nil
}

func earlierJobs(spec *eventv1.JobSpec) (ids []string) {
	if id := cmp.Or(spec.Replaces, spec.Continues); id != "" {
		return []string{id}
	}
	jobs := chunkstate.IDs{Pipeline: spec.Pipeline, Prefixed: true}
	for age := range min(spec.Resumption, maxEarlierJobs) {
		ids = append(ids, jobs.Submitted(spec.Resumption-1-age, spec.Stage, spec.Chunk))
	}
	return ids
}

// usable returns the earlier chain's next segments, as far as they are trusted and within the limit. The last of them
// has a stored state.
func (r *Runner) usable(ctx context.Context, c, earlier segment.Chain) ([]*eventv1.Segment, error) {
	var segments []*eventv1.Segment
	n := 0
	for _, s := range earlier.Segments[c.Len():] {
		j, err := r.inspect(ctx, s.Job)
		if err != nil {
			return nil, err
		}
		trusted, err := r.trusts(ctx, c.Spec, s, &j)
		lessMemory := segment.HasLessMemory(j.Spec.GetModule(), c.Spec)
		fits := s.Used <= c.Spec.FuelLimit && (lessMemory || bytes.Equal(j.Spec.GetModule(), c.Spec.Module))
		if err != nil || !trusted || !fits {
			return segments[:n], err
		}
		stored, err := r.hasState(ctx, s)
		if err != nil {
			return nil, err
		}
		s = proto.CloneOf(s)
		s.Released = !stored
		s.LessMemory = lessMemory
		s.Relocatable = s.Relocatable || lessMemory && s.End == segment.State // See segment.Chain.Inheritance.
		segments = append(segments, s)
		if stored {
			n = len(segments)
		}
	}
	return segments[:n], nil
}

// trusts reports whether a segment's verdict stands, is not under review, and depends on no worker that is barred,
// banned or caught. j is the segment's job.
func (r *Runner) trusts(ctx context.Context, spec *eventv1.JobSpec, s *eventv1.Segment, j *job.State) (bool, error) {
	submission, _, err := logread.Required(r.cfg.Log, actors.JobAddress(s.Job).Stream()).First(ctx)
	if err != nil {
		return false, err
	}
	distrusted := func(w *eventv1.Party) bool {
		barred := slices.ContainsFunc(spec.Barred, func(b *eventv1.Party) bool { return bytes.Equal(b.Worker, w.Worker) })
		return barred || r.cfg.Distrusted != nil && r.cfg.Distrusted(w.Worker, submission.Pos)
	}
	if !s.Checked && slices.ContainsFunc(s.Workers, distrusted) {
		return false, nil
	}
	return proto.Equal(j.Verdict.GetOutput(), s.Output) && !j.Refereeing, nil
}
