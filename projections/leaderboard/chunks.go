package leaderboard

import (
	"cmp"
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/pipeline/chunkstate"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// cachedPipelines is the number of pipelines whose chunkJobs are kept. A catch causes many corrections, each of which
// would otherwise read the pipeline's whole stream.
const cachedPipelines = 16

type chunk struct{ stage, number uint32 }

// chunkJobs lists the jobs from which the chunks of one pipeline have taken outcomes, apart from their original jobs.
type chunkJobs struct {
	next    uint64 // the first revision that has not been read
	sampled bool
	jobs    map[chunk][]string
}

func (p *chunkJobs) add(stage uint32, outcomes []*eventv1.SettledJob) {
	for _, o := range outcomes {
		at := chunk{stage: stage, number: o.GetChunk()}
		if id := cmp.Or(o.GetReused(), o.GetJob()); id != "" && p.sampled {
			p.jobs[at] = append(p.jobs[at], id)
		}
	}
}

// readChunkJobs returns the jobs that a pipeline has named before the record r.
func (x *Index) readChunkJobs(ctx context.Context, r *events.Record) (*chunkJobs, error) {
	p, ok := x.pipelines.Get(r.Stream)
	if !ok {
		p = &chunkJobs{jobs: map[chunk][]string{}}
		x.pipelines.Add(r.Stream, p)
	}
	for e, err := range logread.Deletable(x.log, r.Stream).Entries(ctx, events.Span{From: p.next}) {
		if err != nil && !logread.Undecodable(err) {
			return nil, err
		}
		if e.Rev >= r.Rev {
			break
		}
		switch f := e.Fact.(type) {
		case *eventv1.PipelineSubmitted:
			p.sampled = f.Spec.GetSample() != nil
		case *eventv1.JobsSettled:
			p.add(f.Stage, f.Jobs)
		case *eventv1.RecomputationEnded:
			p.add(f.Stage, f.Jobs)
		}
		p.next = e.Rev + 1
	}
	return p, nil
}

func corrections(f *eventv1.JobsSettled) (corrected []*eventv1.SettledJob) {
	for _, o := range f.Jobs {
		if o.GetCorrected() {
			corrected = append(corrected, o)
		}
	}
	return corrected
}

// changesOfChunks returns the changes that follow from outcomes that replace earlier ones. In a pipeline with a sample,
// a job may keep its wrong verdict, because its content was deleted or another job has recomputed its chunk.
func (x *Index) changesOfChunks(
	ctx context.Context, id string, r *events.Record, stage uint32, outcomes []*eventv1.SettledJob,
) ([]change, error) {
	if len(outcomes) == 0 {
		return nil, nil
	}
	p, err := x.readChunkJobs(ctx, r)
	if err != nil || !p.sampled {
		return nil, err
	}
	var changes []change
	changed := map[string]bool{} // Several chunks may have reused one job.
	for _, o := range outcomes {
		ids := chunkstate.IDs{Pipeline: id, Prefixed: true}
		original := ids.Submitted(0, stage, o.GetChunk())
		current := ids.Of(stage, o)
		jobs := slices.Concat([]string{current, original}, p.jobs[chunk{stage: stage, number: o.GetChunk()}])
		found, err := x.compareJobs(ctx, slices.Compact(jobs), o, r.Pos)
		if err != nil {
			return nil, err
		}
		for _, c := range found {
			if !changed[c.job] {
				changed[c.job] = true
				changes = append(changes, c)
			}
		}
	}
	return changes, nil
}

// compareJobs compares the verdicts of a chunk's jobs with its outcome, which rests on the first of them. A verdict
// that was removed counts again if it matches, because a recomputation can be wrong too.
func (x *Index) compareJobs(
	ctx context.Context, ids []string, outcome *eventv1.SettledJob, at events.Position,
) (changes []change, err error) {
	var current *job
	for _, id := range ids {
		j, err := x.readJob(ctx, id, at)
		if err != nil {
			return nil, err
		}
		current = cmp.Or(current, j)
		// After a rewind, the chunk has another input, and its outcome says nothing about the earlier jobs.
		if j.verdict == nil || j.computation != current.computation {
			continue
		}
		wrong := contradicts(outcome, current.verdict, j.verdict)
		if j.verdict.Segmented {
			found, err := x.compareSegments(ctx, j, current, outcome, at)
			if err != nil {
				return nil, err
			}
			changes = append(changes, found...)
		} else if wrong != x.state.Revoked[id] {
			changes = append(changes, j.change(id, j.verdict, wrong))
		}
	}
	return changes, nil
}

// compareSegments is the part of compareJobs for a job in segments. Only the first segment that differs from the current
// job's is wrong. If the outcome is the referee's instead, the referee has corrected the wrong segment.
func (x *Index) compareSegments(
	ctx context.Context, j, current *job, outcome *eventv1.SettledJob, at events.Position,
) (changes []change, err error) {
	right := current.chain
	if proto.Equal(j.chain.Last().GetResult(), outcome.GetOutput()) {
		right = j.chain
	}
	// A resumption can change the length of the segments, and with it every state.
	if !proto.Equal(right.Last().GetResult(), outcome.GetOutput()) || right.Spec.GetSegmentFuel() != j.chain.Spec.GetSegmentFuel() {
		return nil, nil
	}
	for i, s := range j.chain.Segments {
		wrong := !proto.Equal(s.Output, right.At(uint32(i)).GetOutput())
		if wrong != x.state.Revoked[s.Job] {
			part, err := x.readJob(ctx, s.Job, at)
			if err != nil {
				return nil, err
			}
			if part.verdict != nil && !part.verdict.Corrects {
				changes = append(changes, part.change(s.Job, part.verdict, wrong))
			}
		}
		if wrong {
			break
		}
	}
	return changes, nil
}

// contradicts reports whether an outcome shows a verdict to be wrong. An outcome does not state its fuel, which a
// worker may have exaggerated, so that is taken from the verdict of its own job if the outputs match.
func contradicts(outcome *eventv1.SettledJob, own, verdict *eventv1.TaskVerified) bool {
	if !proto.Equal(outcome.GetOutput(), verdict.Output) {
		return true
	}
	return proto.Equal(own.GetOutput(), verdict.Output) && own.GetFuel() != verdict.Fuel
}
