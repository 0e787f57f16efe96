package operator

import (
	"cmp"
	"context"
	"fmt"
	"math"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// outputFacts is the number of facts that an outputCursor reads at a time.
const outputFacts = 32

// maxEarlyOutputs limits the references that an outputCursor keeps while it waits for an earlier chunk.
const maxEarlyOutputs = 1 << 16

// DownloadOutput streams the outputs of the last stage in chunk order. A failed chunk, which the
// pipeline's max_failures may allow, is skipped, and an empty chunk is sent as one empty response
// unless the request allows joining. When a download resumes at an offset, chunks that lie entirely
// before it are not read.
//
// With follow, the call sends each output once all earlier ones are verified. It stops at a failed
// chunk until the pipeline has completed, because requeueing that chunk's job can still supply the
// output. With partial, a pipeline that has failed or was cancelled sends the outputs that it has. With
// accept_unchecked, a pipeline that offers its outputs unchecked counts as completed, and the last response says so.
//
// A caught worker causes many corrections. The call therefore pauses while chunks are computed again,
// and reports all corrections of sent outputs in one error, so that a client has to start again only once.
func (svc *pipelineService) DownloadOutput(
	ctx context.Context, req *operatorv1.DownloadOutputRequest,
	out *connect.ServerStream[operatorv1.DownloadOutputResponse],
) error {
	return svc.sendOutput(ctx, req, out.Send)
}

func (svc *pipelineService) sendOutput(
	ctx context.Context, req *operatorv1.DownloadOutputRequest, send func(*operatorv1.DownloadOutputResponse) error,
) error {
	changed, end := svc.hub.watchPipeline(req.Id)
	defer end()
	c := callerOf(ctx)
	v, err := svc.entities.readPipeline(ctx, c, req.Id)
	if err != nil {
		return err
	}
	// A partial download passes over holes, which a resumption may have filled while it was interrupted.
	if req.Partial && req.From > 0 && req.Resumptions != v.p.Resumptions {
		return fmt.Errorf("%w: the pipeline was resumed", errCorrected)
	}
	if err := checkDownloadable(v, req); err != nil {
		return err
	}
	if v.running() { // This confirms the call, and starts its heartbeats.
		if err := send(&operatorv1.DownloadOutputResponse{}); err != nil {
			return err
		}
	}
	sender := newOutputSender(svc.entities, svc.content, req, v, send)
	for {
		if err := sender.sendReady(ctx); err != nil {
			return svc.entities.orDeleted(ctx, actors.PipelineAddress(req.Id), err)
		}
		if err := sender.checkSent(); err != nil {
			return err
		}
		unchecked := sender.takesUnchecked()
		running := v.running()
		if running && !unchecked {
			select {
			case <-changed.ch:
			case <-ctx.Done():
				return context.Cause(ctx)
			}
		}
		// A correction can change or fail even a completed pipeline while its output is being sent.
		state, resumptions := v.p.State, v.p.Resumptions
		if err := svc.entities.foldPipeline(ctx, c, v); err != nil {
			return err
		}
		if req.Partial && !running && v.p.Resumptions != resumptions {
			return fmt.Errorf("%w: the pipeline was resumed", errCorrected)
		}
		sender.readCorrections()
		err := cmp.Or(sender.checkSent(), checkDownloadable(v, req))
		if err != nil || !running && v.p.State == state {
			return err
		}
		if unchecked && v.offersUnchecked() {
			return send(&operatorv1.DownloadOutputResponse{Unchecked: true})
		}
	}
}

// checkDownloadable returns an error if the request does not accept a pipeline in this state.
func checkDownloadable(v *pipelineView, req *operatorv1.DownloadOutputRequest) error {
	state := enumName(v.p.State.String(), "PIPELINE_STATE_")
	switch {
	case v.p.Deleted != nil:
		return actors.Deleted(v.p.Deleted)
	case v.stopped() && !req.Partial:
		return fmt.Errorf("%w: it is %s; a partial download has its verified outputs", errNotCompleted, state)
	case v.running() && !req.Follow && !(req.AcceptUnchecked && v.offersUnchecked()):
		return fmt.Errorf("%w: it is %s", errNotCompleted, state)
	}
	return v.checkUntainted()
}

// An outputCursor yields the outputs of a pipeline's last stage in chunk order. It reads the
// pipeline's stream a second time, behind its view, and keeps only the outputs that were recorded
// ahead of their turn. The view supplies the outcomes that changed later.
type outputCursor struct {
	entities *entityReader
	view     *pipelineView
	firstRev uint64                      // that of the stage which the cursor reads
	rev      uint64                      // the next revision to read
	chunk    uint32                      // the next chunk to yield
	early    map[uint32]*eventv1.BlobRef // the outputs of later chunks that have been read

	// Outputs of chunks from horizon on are dropped, and read again when the cursor arrives there.
	horizon uint32
	dropped uint64 // the first revision with a dropped output, or MaxUint64
}

func newOutputCursor(entities *entityReader, v *pipelineView) *outputCursor {
	return &outputCursor{
		entities: entities, view: v, firstRev: v.firstRev, rev: v.firstRev,
		early: map[uint32]*eventv1.BlobRef{}, horizon: maxEarlyOutputs, dropped: math.MaxUint64,
	}
}

// next returns the next chunk that has an output. The output is nil if the view has no further one. In a running
// pipeline, it stops at a failed chunk unless skipHoles is set.
func (c *outputCursor) next(ctx context.Context, skipHoles bool) (chunk uint32, output *eventv1.BlobRef, err error) {
	p := c.view.p
	if c.firstRev != c.view.firstRev { // The view has moved to another stage.
		*c = *newOutputCursor(c.entities, c.view)
	}
	for (c.view.inLastStage() || c.view.stopped()) && c.chunk < p.Chunks {
		if c.chunk == c.horizon {
			c.horizon += maxEarlyOutputs
			c.rev = min(c.rev, c.dropped)
			c.dropped = math.MaxUint64
		}
		record, known := c.view.irregular[c.chunk]
		output := record.Output()
		if !known {
			output, known = c.early[c.chunk]
		}
		switch {
		case !known && c.rev < c.view.next:
			if err := c.read(ctx); err != nil {
				return 0, nil, err
			}
			continue
		case !known && !c.view.stopped() || output == nil && c.view.running() && !skipHoles:
			return 0, nil, nil
		}
		delete(c.early, c.chunk)
		c.chunk++
		if output != nil {
			return c.chunk - 1, output, nil
		}
	}
	return 0, nil, nil
}

// read reads some of the facts that the view has and the cursor lacks.
func (c *outputCursor) read(ctx context.Context) error {
	from := c.rev
	span := events.Span{From: from, Limit: int(min(c.view.next-from, outputFacts))}
	err := c.entities.readFacts(ctx, actors.PipelineAddress(c.view.p.Id).Stream(), span,
		func(f events.Fact, r events.Record) bool {
			c.rev = r.Rev + 1
			if settled, ok := f.(*eventv1.JobsSettled); ok && settled.Stage == c.view.p.Stage {
				for _, j := range settled.Jobs {
					if j.Verified && j.Chunk >= c.horizon {
						c.dropped = min(c.dropped, r.Rev)
					} else if j.Verified && j.Chunk >= c.chunk {
						c.early[j.Chunk] = j.Output
					}
				}
			}
			return true
		})
	if err == nil && c.rev == from { // A replica of the log may lag behind the one that was read before.
		return fmt.Errorf("%w: revision %d of the pipeline cannot be read yet", events.ErrUnavailable, from)
	}
	return err
}
