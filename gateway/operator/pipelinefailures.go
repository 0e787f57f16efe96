package operator

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/access"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/projections/readmodel"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// ListFailedChunks lists the chunks that have no output because their job failed, with the input
// that each was made from and the reason.
func (svc *pipelineOutcomeService) ListFailedChunks(
	ctx context.Context, req *operatorv1.ListFailedChunksRequest,
) (*operatorv1.ListFailedChunksResponse, error) {
	c := callerOf(ctx)
	cursor, page, err := openPage(req.PageSize, req.PageToken, "failed chunks", req.Id)
	if err != nil {
		return nil, err
	}
	var fromStage, fromChunk uint32
	if _, err := fmt.Sscan(cmp.Or(page.After, "0 0"), &fromStage, &fromChunk); err != nil {
		return nil, readmodel.ErrPage
	}
	chunks, next, err := svc.failedPage(ctx, c, req.Id, fromStage, fromChunk, page.Limit)
	if err != nil {
		return nil, err
	}
	for _, failed := range chunks {
		if err := svc.describeFailure(ctx, c, failed); err != nil {
			return nil, err
		}
	}
	return &operatorv1.ListFailedChunksResponse{Chunks: chunks, NextPageToken: cursor.token(next)}, nil
}

// maxSharedViews is the number of pipelines whose views are kept between calls.
const maxSharedViews = 16

// A sharedView is a pipeline's view that outlives a call.
type sharedView struct {
	lock  chan struct{} // guards view; a channel, so that a call can be cancelled while it waits
	view  *pipelineView
	drops logread.Drops // those that precede the latest refresh; guarded like view
}

// lockView returns the current view of a pipeline. It keeps the view, so that the next page or a refresh reads only
// the new facts.
func (svc *pipelineOutcomeService) lockView(ctx context.Context, c *caller, id string) (v *pipelineView, unlock func(), err error) {
	if err := events.CheckEntityID(id); err != nil {
		return nil, nil, err
	}
	shared, ok := svc.views.Peek(id)
	if !ok {
		shared = &sharedView{lock: make(chan struct{}, 1), view: newPipelineView(id)}
	}
	select {
	case shared.lock <- struct{}{}:
	case <-ctx.Done():
		return nil, nil, context.Cause(ctx)
	}
	unlock = func() { <-shared.lock }
	if err := svc.refreshView(ctx, c, shared); err != nil {
		unlock()
		return nil, nil, err
	}
	// Adding a view may evict another, so it follows the fold, which has checked that the caller may see the pipeline.
	svc.views.Add(id, shared)
	return shared.view, unlock, nil
}

// refreshView applies the new facts to a locked view. It starts again if the pipeline was dropped from the log, and a
// repeated request has used its ID.
func (svc *pipelineOutcomeService) refreshView(ctx context.Context, c *caller, shared *sharedView) error {
	drops, err := logread.DropsBefore(ctx, svc.entities.log, 0)
	if err != nil {
		return err
	}
	if v := shared.view; v.next > 0 && drops != shared.drops {
		first, _, err := logread.Deletable(svc.entities.log, actors.PipelineAddress(v.p.Id).Stream()).First(ctx)
		if err != nil {
			return err
		}
		if first.Pos != v.submitted {
			shared.view = newPipelineView(v.p.Id)
		}
	}
	shared.drops = drops
	return svc.entities.foldPipeline(ctx, c, shared.view)
}

// failedPage returns up to limit failed chunks with their jobs and origins, and the position of the next one or "".
func (svc *pipelineOutcomeService) failedPage(
	ctx context.Context, c *caller, id string, fromStage, fromChunk uint32, limit int,
) (chunks []*operatorv1.FailedChunk, next string, err error) {
	v, unlock, err := svc.lockView(ctx, c, id)
	if err != nil {
		return nil, "", err
	}
	defer unlock()
	origins := newOriginReader(svc.content, v)
	for stage := fromStage; stage <= v.p.Stage; stage, fromChunk = stage+1, 0 {
		holes := v.sortedHoles(stage)
		first, _ := slices.BinarySearch(holes, fromChunk)
		for _, chunk := range holes[first:] {
			if len(chunks) == limit {
				return chunks, fmt.Sprint(stage, chunk), nil
			}
			failed := &operatorv1.FailedChunk{Stage: stage, Chunk: chunk, Job: v.currentJob(stage, chunk)}
			failed.InputChunk, failed.Origin, err = origins.of(ctx, stage, chunk)
			if err != nil {
				return nil, "", err
			}
			chunks = append(chunks, failed)
		}
	}
	return chunks, "", nil
}

// ListFailedChunksForDashboard is ListFailedChunks with an admin's rights, for a caller in this process
// that decides itself what its viewers may see.
func (svc *pipelineOutcomeService) ListFailedChunksForDashboard(
	ctx context.Context, req *operatorv1.ListFailedChunksRequest,
) (*operatorv1.ListFailedChunksResponse, error) {
	return svc.ListFailedChunks(withCaller(ctx, internalAdmin), req)
}

// describeFailure fills in what the stream of a failed chunk's job says.
func (svc *pipelineOutcomeService) describeFailure(
	ctx context.Context, c *caller, failed *operatorv1.FailedChunk,
) error {
	s, err := foldEntity(ctx, svc.entities, actors.JobAddress(failed.Job), &job.EntityType)
	if err != nil {
		return err
	}
	failed.Reason = s.DeadLetter.GetReason()
	failed.Status = s.DeadLetter.GetStatus()
	failed.FuelLimit = s.Spec.GetFuelLimit()
	reader := c.Principal
	if s.Deleted != nil { // The log keeps these texts after a deletion, but nobody may see them any more.
		reader = access.Principal{}
	}
	failed.Cause, failed.Stderr = reader.RedactFailure(failureCause(&s), s.Diagnosis().GetStderr())
	return nil
}

// failureCause says in a few words why a job has no verified output.
func failureCause(s *job.State) string {
	switch d := s.DeadLetter; {
	case s.Phase == job.Cancelled:
		return "the job was cancelled: " + s.Reason
	case d == nil:
		return "the job has been requeued since"
	case d.Status == eventv1.ResultStatus_RESULT_STATUS_OUT_OF_FUEL:
		return fmt.Sprintf("out of fuel at the limit of %d", s.Spec.FuelLimit)
	case d.Status == eventv1.ResultStatus_RESULT_STATUS_TRAP:
		return cmp.Or(s.Diagnosis().GetCause(), "the module trapped")
	case d.Status == eventv1.ResultStatus_RESULT_STATUS_BAD_OUTPUT:
		return cmp.Or(s.Diagnosis().GetCause(), "the output exceeds the job's limit, or lies outside the module's memory")
	case d.Reason == eventv1.DeadLetterReason_DEAD_LETTER_REASON_DELIVERY_EXHAUSTED:
		return "no worker returned a result: " + d.Detail
	default:
		return d.Detail
	}
}
