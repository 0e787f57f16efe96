package operator

import (
	"context"
	"fmt"
	"math"
	"slices"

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
// output. With partial, a pipeline that has failed or was cancelled sends the outputs that it has.
func (a *API) DownloadOutput(ctx context.Context, req *operatorv1.DownloadOutputRequest, out *connect.ServerStream[operatorv1.DownloadOutputResponse]) error {
	return a.sendOutput(ctx, req, out.Send)
}

func (a *API) sendOutput(ctx context.Context, req *operatorv1.DownloadOutputRequest, send func(*operatorv1.DownloadOutputResponse) error) error {
	changed, end := a.hub.watchPipeline(req.Id)
	defer end()
	c := callerOf(ctx)
	v, err := a.readPipeline(ctx, c, req.Id)
	if err != nil {
		return err
	}
	cursor := newOutputCursor(a, v)
	sender := &outputSender{api: a, req: req, view: v, send: send, unseen: math.MaxUint32}
	// A partial download passes over holes, which a resumption may have filled while it was interrupted.
	if req.Partial && req.From > 0 && req.Resumptions != v.p.Resumptions {
		return fmt.Errorf("%w: the pipeline was resumed", errCorrected)
	}
	if (req.Follow || req.Partial) && req.From > 0 && int(req.Corrections) < len(v.corrected) {
		sender.unseen = slices.Min(v.corrected[req.Corrections:])
	}
	for first := true; ; first = false {
		running := v.p.State == operatorv1.PipelineState_PIPELINE_STATE_RUNNING
		if err := checkDownloadable(v, req); err != nil {
			return err
		}
		if first && running { // This confirms the call, and starts its heartbeats.
			if err := send(&operatorv1.DownloadOutputResponse{}); err != nil {
				return err
			}
		}
		if err := sender.sendReady(ctx, cursor); err != nil {
			return a.orDeleted(ctx, actors.PipelineAddress(req.Id), err)
		}
		if running {
			select {
			case <-changed.ch:
			case <-ctx.Done():
				return context.Cause(ctx)
			}
		}
		// A correction can change or fail even a completed pipeline while its output is being sent.
		known, state, resumptions := len(v.corrected), v.p.State, v.p.Resumptions
		if err := a.foldPipeline(ctx, c, v); err != nil {
			return err
		}
		if req.Partial && !running && v.p.Resumptions != resumptions {
			return fmt.Errorf("%w: the pipeline was resumed", errCorrected)
		}
		for _, chunk := range v.corrected[known:] {
			if chunk < cursor.chunk {
				return fmt.Errorf("%w: chunk %d", errCorrected, chunk)
			}
		}
		if !running && v.p.State == state {
			return checkDownloadable(v, req)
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
	case v.p.State == operatorv1.PipelineState_PIPELINE_STATE_RUNNING && !req.Follow:
		return fmt.Errorf("%w: it is %s", errNotCompleted, state)
	}
	return v.checkUntainted()
}

// An outputCursor yields the outputs of a pipeline's last stage in chunk order. It reads the
// pipeline's stream a second time, behind its view, and keeps only the outputs that were recorded
// ahead of their turn. The view supplies the outcomes that changed later.
type outputCursor struct {
	api   *API
	view  *pipelineView
	rev   uint64                      // the next revision to read
	chunk uint32                      // the next chunk to yield
	early map[uint32]*eventv1.BlobRef // the outputs of later chunks that have been read

	// Outputs of chunks from horizon on are dropped, and read again when the cursor arrives there.
	horizon uint32
	dropped uint64 // the first revision with a dropped output, or MaxUint64
}

func newOutputCursor(a *API, v *pipelineView) *outputCursor {
	return &outputCursor{api: a, view: v, early: map[uint32]*eventv1.BlobRef{}, horizon: maxEarlyOutputs, dropped: math.MaxUint64}
}

// next returns the next chunk that has an output. The output is nil if the view has no further one.
func (c *outputCursor) next(ctx context.Context) (chunk uint32, output *eventv1.BlobRef, err error) {
	p := c.view.p
	for (c.view.inLastStage() || c.view.stopped()) && c.chunk < p.Chunks {
		if c.chunk == c.horizon {
			c.horizon, c.rev, c.dropped = c.horizon+maxEarlyOutputs, min(c.rev, c.dropped), math.MaxUint64
		}
		output, known := c.view.irregular[c.chunk]
		if !known {
			output, known = c.early[c.chunk]
		}
		switch {
		case !known && c.rev < c.view.next:
			if err := c.read(ctx); err != nil {
				return 0, nil, err
			}
			continue
		case !known && !c.view.stopped() || output == nil && p.State == operatorv1.PipelineState_PIPELINE_STATE_RUNNING:
			return 0, nil, nil
		}
		delete(c.early, c.chunk)
		if c.chunk++; output != nil {
			return c.chunk - 1, output, nil
		}
	}
	return 0, nil, nil
}

// read reads some of the facts that the view has and the cursor lacks.
func (c *outputCursor) read(ctx context.Context) error {
	from := c.rev
	span := events.Span{From: from, Limit: int(min(c.view.next-from, outputFacts))}
	err := c.api.readFacts(ctx, actors.PipelineAddress(c.view.p.Id).Stream(), span, func(f events.Fact, r events.Record) bool {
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

// An outputSender turns outputs into the responses of one DownloadOutput call.
type outputSender struct {
	api  *API
	req  *operatorv1.DownloadOutputRequest
	view *pipelineView
	send func(*operatorv1.DownloadOutputResponse) error

	// unseen is the first chunk that was corrected while a resumed download was interrupted, or MaxUint32.
	unseen  uint32
	at      uint64                             // the offset of the next byte in the whole output
	pending *operatorv1.DownloadOutputResponse // the response that is being filled, or nil
}

// sendReady sends all outputs that the cursor has.
func (s *outputSender) sendReady(ctx context.Context, cursor *outputCursor) error {
	for {
		chunk, output, err := cursor.next(ctx)
		if err != nil {
			return err
		}
		if s.at < s.req.From && (output == nil || chunk >= s.unseen) && s.unseen != math.MaxUint32 {
			return fmt.Errorf("%w: chunk %d", errCorrected, s.unseen)
		}
		if output == nil {
			return s.flush()
		}
		if end := s.at + output.Size; end < s.req.From || end == s.req.From && output.Size > 0 {
			s.at = end
			continue
		}
		if err := s.api.sendContent(ctx, output, func(part []byte) error { return s.add(chunk, part) }); err != nil {
			return fmt.Errorf("chunk %d: %w", chunk, err)
		}
	}
}

// add sends the next bytes of the output, or keeps a copy of them to be joined with the following ones.
func (s *outputSender) add(chunk uint32, part []byte) error {
	known := min(s.req.From-min(s.at, s.req.From), uint64(len(part)))
	s.at += known
	if part = part[known:]; len(part) == 0 && known > 0 {
		return nil
	}
	if s.pending == nil {
		s.pending = &operatorv1.DownloadOutputResponse{Chunk: chunk, At: s.at, Corrections: uint32(len(s.view.corrected)), Resumptions: s.view.p.Resumptions}
	}
	s.pending.Data = append(s.pending.Data, part...)
	s.at += uint64(len(part))
	if s.req.Join && len(s.pending.Data) < partBytes {
		return nil
	}
	return s.flush()
}

func (s *outputSender) flush() error {
	m := s.pending
	if s.pending = nil; m == nil {
		return nil
	}
	return s.send(m)
}
