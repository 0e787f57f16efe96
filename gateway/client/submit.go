package client

import (
	"context"
	"errors"
	"io"
	"iter"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// cancelTimeout limits the attempt to cancel a pipeline whose input will not be completed.
const cancelTimeout = 3 * time.Second

// Spec returns the spec of a pipeline that passes each chunk through the modules in turn, with the
// orchestrator's default limits. The caller may change it. Workers show the Title of a stage's
// Template to their owners, and see no names or labels.
func Spec(modules ...*eventv1.ModuleAdmitted) *eventv1.PipelineSpec {
	spec := new(eventv1.PipelineSpec)
	for _, m := range modules {
		spec.Stages = append(spec.Stages, &eventv1.StageSpec{Template: &eventv1.JobSpec{Module: m.GetName()}})
	}
	return spec
}

// Run computes a pipeline over the chunks and writes its outputs in order. Uploading, computing and
// downloading overlap. It returns the pipeline's ID, also with an error if the pipeline was submitted.
// The error is an [*EndedError] if the pipeline has failed or was cancelled.
//
// If an output is corrected after it was written, a [*bytes.Buffer] or a regular file other than standard
// output is written again. With any other writer, Run fails as [Client.WriteOutput] does. [Client.Wait]
// returns the statement of how well the output was checked.
//
// After an error, out may have received a part of the output. If the input was not complete and the spec
// has no request ID, Run tries to cancel the pipeline, because nobody could complete it. Otherwise the
// pipeline continues on the orchestrator.
func (c *Client) Run(
	ctx context.Context, spec *eventv1.PipelineSpec, chunks iter.Seq[Chunk], out io.Writer,
) (id string, err error) {
	ctx = c.histories.begin(ctx)
	s, err := c.Submit(ctx, spec, chunks, nil)
	if err != nil {
		return "", err
	}
	group, groupCtx := errgroup.WithContext(ctx)
	group.Go(func() error { return s.Finish(groupCtx) })
	if s.CanFollow {
		group.Go(func() error { return c.writeCorrected(groupCtx, s.ID, out, OutputOptions{Follow: true}) })
	}
	err = group.Wait()
	if err == nil && !s.CanFollow {
		if _, err = c.Wait(ctx, s.ID, nil); err == nil {
			err = c.writeCorrected(ctx, s.ID, out, OutputOptions{})
		}
	}
	if reason := Reason(err); reason == "UNENDED" || reason == "PIPELINE_ENDED" {
		if _, ended := c.Wait(ctx, s.ID, nil); ended != nil {
			return s.ID, ended
		}
	} else if err != nil && !s.Complete() && spec.GetRequestId() == "" {
		_ = s.Abandon(ctx) // If this fails, the pipeline ends after a day without input.
	}
	return s.ID, err
}

// A Submission is a pipeline whose input may still be incomplete. Its methods must not be called
// concurrently.
type Submission struct {
	ID string
	// CanFollow reports whether the output may be downloaded while the pipeline runs. It is false if the
	// orchestrator cannot do that, or if the input of an earlier submission with the same request ID has yet
	// to be compared with this one.
	CanFollow bool
	// Chunks and Bytes are the size of the input. They are 0 until it is complete.
	Chunks uint32
	Bytes  uint64

	client  *Client
	history *history             // set if there is a feed
	feed    *feed                // nil once Finish has been called, or if it has nothing to do
	known   []*eventv1.ChunkPart // the parts after the first that an earlier submission has added
	err     error                // the result of Finish
}

// Submit submits a pipeline with the first of the chunks, so that workers can start on them. The caller
// must then call [Submission.Finish], which sends the others. progress may be nil.
//
// If the spec has the request ID of an earlier submission, that pipeline is continued. The chunks must then
// have the same content as before, but their origins may differ.
func (c *Client) Submit(
	ctx context.Context, spec *eventv1.PipelineSpec, chunks iter.Seq[Chunk], progress Progress,
) (*Submission, error) {
	if spec == nil {
		return nil, errors.New("the pipeline has no spec")
	}
	ctx = c.histories.begin(ctx)
	status, err := c.GetStatus(ctx, &operatorv1.GetStatusRequest{})
	if err != nil {
		return nil, err
	}
	req := &operatorv1.SubmitPipelineRequest{Spec: proto.CloneOf(spec)}
	if len(spec.Stages) > 0 && spec.Stages[0].GetTemplate().GetProof().GetSystem() != 0 {
		chunks = refuseLargeProofs(chunks)
	}
	if status.MaxPipelineChunks == 0 {
		return c.submitWhole(ctx, req, chunks, progress)
	}
	f := newFeed(newUploader(c, progress), chunks)
	s, err := c.submitFirstPart(ctx, req, f)
	if err != nil || s.feed == nil {
		f.stop()
	}
	return s, err
}

var errNoChunks = errors.New("the input has no chunks")

func (c *Client) submitFirstPart(
	ctx context.Context, req *operatorv1.SubmitPipelineRequest, f *feed,
) (*Submission, error) {
	if !f.more {
		return nil, errNoChunks
	}
	first := f.nextPart(ctx)
	if err := first.wait(); err != nil {
		return nil, err
	}
	req.Inputs = first.request.Inputs
	req.Spec.MoreChunks = first.request.More
	res, err := c.SubmitPipeline(ctx, req)
	if err != nil {
		return nil, err
	}
	f.uploader.progress(first.inlineBytes(), false)
	if !first.request.More {
		return &Submission{ID: res.Id, CanFollow: true, Chunks: f.chunks, Bytes: f.bytes, client: c}, nil
	}
	known := res.Parts[min(1, len(res.Parts)):]
	h := c.histories.of(ctx)
	c.histories.addFed(res.Id, h)
	return &Submission{ID: res.Id, CanFollow: len(known) == 0, client: c, history: h, feed: f, known: known}, nil
}

// submitWhole submits to an orchestrator that cannot add chunks to a running pipeline.
func (c *Client) submitWhole(
	ctx context.Context, req *operatorv1.SubmitPipelineRequest, chunks iter.Seq[Chunk], progress Progress,
) (s *Submission, err error) {
	req.Chunks, err = c.Upload(ctx, chunks, progress)
	if err != nil {
		return nil, err
	}
	if len(req.Chunks) == 0 {
		return nil, errNoChunks
	}
	res, err := c.SubmitPipeline(ctx, req)
	if err != nil {
		return nil, err
	}
	s = &Submission{ID: res.Id, Chunks: uint32(len(req.Chunks)), client: c}
	for _, ref := range req.Chunks {
		s.Bytes += ref.Size
	}
	return s, nil
}

// Finish sends the rest of the input. Later calls return the same result. After an error, the iterator
// may still be running, because a call that waits for its next chunk cannot be interrupted.
func (s *Submission) Finish(ctx context.Context) error {
	if f := s.feed; f != nil {
		s.feed = nil
		s.err = f.addRest(s.client.histories.with(ctx, s.history), s.ID, s.known)
		if s.err == nil {
			s.Chunks = f.chunks
			s.Bytes = f.bytes
		}
	}
	return s.err
}

// Complete reports whether the orchestrator has the whole input.
func (s *Submission) Complete() bool { return s.feed == nil && s.err == nil }

// Abandon cancels the pipeline after Finish has failed. It tries for three seconds, even if ctx has ended.
func (s *Submission) Abandon(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cancelTimeout)
	defer cancel()
	ctx = s.client.histories.with(ctx, new(history)) // A restored pipeline lacks its input too.
	_, err := s.client.CancelPipeline(ctx, &operatorv1.CancelPipelineRequest{
		Id:     s.ID,
		Reason: "the client could not complete the input",
	})
	return err
}
