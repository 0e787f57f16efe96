package dashboard

import (
	"context"
	"fmt"
	"iter"
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	pipelines "github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/projections/readmodel"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// logReader reads and decodes parts of streams for the pages that show events.
type logReader struct{ Log }

// readSpan reads part of a stream. A missing or deleted stream is treated as empty.
func (lr logReader) readSpan(ctx context.Context, stream string, span events.Span) ([]decodedRecord, error) {
	return decodeRecords(logread.Deletable(lr, stream).Records(ctx, span))
}

func decodeRecords(records iter.Seq2[events.Record, error]) ([]decodedRecord, error) {
	var all []decodedRecord
	for r, err := range records {
		if err != nil {
			return nil, err
		}
		all = append(all, decodeRecord(r))
	}
	return all, nil
}

// foldKnown applies facts to a state, and reports whether it could apply all of them. A page must still be shown if
// this version does not understand one of its records, so only a failed read is an error.
func foldKnown[S any](
	facts iter.Seq2[logread.Entry, error], state S, evolve func(S, events.Fact) (S, error),
) (S, bool, error) {
	for e, err := range facts {
		if logread.Undecodable(err) {
			return state, false, nil
		}
		if err != nil {
			return state, false, err
		}
		state, err = evolve(state, e.Fact)
		if err != nil {
			return state, false, nil
		}
	}
	return state, true, nil
}

// readBack reads the newest records of a stream and returns them oldest first. A missing or deleted
// stream is treated as empty.
func (lr logReader) readBack(ctx context.Context, stream string, limit int) ([]decodedRecord, error) {
	all, err := lr.readSpan(ctx, stream, events.Span{Back: true, Limit: limit})
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", stream, err)
	}
	slices.Reverse(all)
	return all, nil
}

// streamPage reads one page of a stream. If newer is true, it returns the records from rev onwards,
// oldest first. Otherwise it returns the records before rev, newest first, and a rev of 0 means the
// end of the stream.
func (lr logReader) streamPage(ctx context.Context, stream string, rev uint64, newer bool) ([]decodedRecord, error) {
	span := events.Span{From: rev, Limit: eventsPageSize}
	switch {
	case newer:
	case rev == 0:
		span = events.Span{Back: true, Limit: eventsPageSize}
	default: // the revisions of a stream are contiguous
		span.From = rev - min(rev, eventsPageSize)
		span.Limit = int(rev - span.From)
	}
	all, err := decodeRecords(lr.Read(ctx, stream, span))
	if err != nil {
		return nil, err
	}
	if !newer && rev != 0 {
		// If the beginning of the span was dropped, the log has returned later records instead.
		all = slices.DeleteFunc(all, func(d decodedRecord) bool { return d.Rev >= rev })
		slices.Reverse(all)
	}
	return all, nil
}

// pipelineOf returns the ID of the pipeline that a job belongs to, given a record from the job's
// stream. It returns "" if the record is from another kind of stream or the job has no pipeline.
func (lr logReader) pipelineOf(ctx context.Context, at decodedRecord) (string, error) {
	if _, ok := idOfStream(at.Stream, actors.JobType); !ok {
		return "", nil
	}
	first, err := lr.readSpan(ctx, at.Stream, events.Span{Limit: 1})
	if err != nil || len(first) == 0 {
		return "", err
	}
	s, ok := first[0].Fact.(*eventv1.JobSubmitted)
	if !ok {
		return "", nil
	}
	return s.GetSpec().GetPipeline(), nil
}

// readNearby reads the records among which to search for the causes and effects of the given
// record: its neighbours in its own stream, and the newest records of related streams. It also
// returns the records that were written by the same decision.
func (lr logReader) readNearby(ctx context.Context, at decodedRecord) (near, decision []decodedRecord, err error) {
	from := at.Rev - min(at.Rev, scanBefore)
	if near, err = lr.readSpan(ctx, at.Stream, events.Span{From: from, Limit: scanBefore + scanAfter}); err != nil {
		return nil, nil, err
	}
	pipeline, err := lr.pipelineOf(ctx, at)
	if err != nil {
		return nil, nil, err
	}
	streams, err := lr.resumedStreams(ctx, at)
	if err != nil {
		return nil, nil, err
	}
	for i := range near {
		if near[i].ID.Command() != at.ID.Command() {
			continue
		}
		decision = append(decision, near[i])
		for _, stream := range relatedStreams(near[i], pipeline) {
			if !slices.Contains(streams, stream) && len(streams) < maxRelatedStreams {
				streams = append(streams, stream)
			}
		}
	}
	for _, stream := range streams {
		more, err := lr.readSpan(ctx, stream, events.Span{Back: true, Limit: scanRelated})
		if err != nil {
			return nil, nil, err
		}
		near = append(near, more...)
	}
	return near, decision, nil
}

// resumedStreams returns the streams of the first jobs that a resumption, or the start of a stage after
// one, has submitted. Their IDs depend on the pipeline's state, which these facts do not contain.
func (lr logReader) resumedStreams(ctx context.Context, at decodedRecord) (streams []string, err error) {
	id, ok := idOfStream(at.Stream, actors.PipelineType)
	_, resumed := at.Fact.(*eventv1.PipelineResumed)
	started, _ := at.Fact.(*eventv1.StageStarted)
	if !ok || !resumed && started.GetStage() == 0 {
		return nil, nil
	}
	facts := logread.Required(lr, at.Stream).Facts(ctx, events.Span{Limit: int(at.Rev) + 1})
	state, ok, err := foldKnown(facts, pipelines.EntityType.Zero(id), pipelines.Evolve)
	if !ok {
		return nil, err
	}
	for _, job := range resumedJobs(&state) {
		streams = append(streams, actors.JobAddress(job).Stream())
	}
	return streams, nil
}

// replacedBy returns the ID of the edited job that replaced the discarded job j, or "" if there is
// none.
func (lr logReader) replacedBy(ctx context.Context, j *readmodel.Job) string {
	if j.State != operatorv1.JobState_JOB_STATE_DISCARDED {
		return ""
	}
	last, err := lr.readBack(ctx, actors.JobAddress(j.ID).Stream(), 1)
	if err != nil || len(last) == 0 {
		return ""
	}
	f, _ := last[0].Fact.(*eventv1.JobDiscarded)
	return f.GetReplacedBy()
}
