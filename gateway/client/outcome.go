package client

import (
	"context"
	"fmt"
	"io"
	"iter"
	"strings"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// An EndedError reports a pipeline that has failed or was cancelled.
type EndedError struct {
	ID       string
	Pipeline *operatorv1.Pipeline
}

func (e *EndedError) Error() string {
	state := strings.ToLower(strings.TrimPrefix(e.Pipeline.GetState().String(), "PIPELINE_STATE_"))
	return fmt.Sprintf("pipeline %s did not complete (%s): %s", e.ID, state, e.Pipeline.GetDetail())
}

// Wait waits for a pipeline to end and returns its last state. The error is an [*EndedError] if the
// pipeline did not complete. If update is not nil, it receives each new state, and its error ends the wait.
func (c *Client) Wait(ctx context.Context, id string, update func(*operatorv1.Pipeline) error) (last *operatorv1.Pipeline, err error) {
	return c.wait(ctx, id, update, false)
}

// WaitForOutput is like [Client.Wait], but also returns a running pipeline that offers its outputs unchecked, because the
// referee's first check needs hours more. Such a pipeline has CheckDueUs set.
func (c *Client) WaitForOutput(ctx context.Context, id string, update func(*operatorv1.Pipeline) error) (*operatorv1.Pipeline, error) {
	return c.wait(ctx, id, update, true)
}

func (c *Client) wait(
	ctx context.Context, id string, update func(*operatorv1.Pipeline) error, acceptUnchecked bool,
) (last *operatorv1.Pipeline, err error) {
	ctx = c.histories.beginWait(ctx, id)
	for res, err := range Stream(ctx, c, func(ctx context.Context) (*connect.ServerStreamForClient[operatorv1.WatchPipelineResponse], error) {
		return c.WatchPipeline(ctx, &operatorv1.WatchPipelineRequest{Id: id})
	}) {
		if err != nil {
			return last, err
		}
		if last != nil && proto.Equal(last, res.Pipeline) {
			continue // An unchanged state is only a heartbeat.
		}
		if last = res.Pipeline; update != nil {
			if err := update(last); err != nil {
				return last, err
			}
		}
		if acceptUnchecked && last.GetCheckDueUs() != 0 {
			return last, nil
		}
		if last.GetState() != operatorv1.PipelineState_PIPELINE_STATE_RUNNING {
			break
		}
	}
	if last.GetState() != operatorv1.PipelineState_PIPELINE_STATE_COMPLETED {
		return last, &EndedError{id, last}
	}
	return last, nil
}

// OutputOptions are the options of [Client.WriteOutput]. The zero value requires a completed pipeline.
type OutputOptions struct {
	// Follow writes the outputs while the pipeline runs. The reason is UNENDED if it then fails.
	Follow bool
	// Partial accepts a pipeline that has failed or was cancelled, and writes its verified outputs.
	Partial bool
	// If OnChunk is set, each write belongs to one chunk, and OnChunk receives its number first.
	OnChunk func(chunk uint32)
	// If OnUnchecked is set, a pipeline that offers its outputs unchecked counts as completed, and OnUnchecked is called
	// if the download ends for that reason. What was written is wrong if the pipeline later has UncheckedOutputChanged.
	OnUnchecked func()
}

// WriteOutput writes the outputs of a pipeline's last stage in chunk order, and returns their total
// size. If an output that it has written is later found to be wrong, it fails with the reason
// OUTPUT_CORRECTED, and the caller must discard what was written and start again.
func (c *Client) WriteOutput(ctx context.Context, id string, to io.Writer, o OutputOptions) (uint64, error) {
	if o.Follow {
		ctx = c.histories.beginWait(ctx, id)
	}
	counter := &countingWriter{Writer: to}
	var corrections, resumptions uint32
	return Download(ctx, c, counter, func(ctx context.Context) (*connect.ServerStreamForClient[operatorv1.DownloadOutputResponse], error) {
		// The orchestrator checks a resumed download for corrections only if it has Follow.
		return c.DownloadOutput(ctx, &operatorv1.DownloadOutputRequest{
			Id: id, From: counter.n, Follow: o.Follow || counter.n > 0, Partial: o.Partial, Corrections: corrections, Resumptions: resumptions,
			Join: o.OnChunk == nil, AcceptUnchecked: o.OnUnchecked != nil,
		})
	}, func(m *operatorv1.DownloadOutputResponse) []byte {
		if len(m.Data) > 0 {
			corrections, resumptions = m.Corrections, m.Resumptions
		}
		if m.Unchecked && o.OnUnchecked != nil {
			o.OnUnchecked()
			return nil
		}
		if o.OnChunk != nil {
			o.OnChunk(m.Chunk)
		}
		return m.Data
	})
}

// countingWriter counts the bytes written through it.
type countingWriter struct {
	io.Writer
	n uint64
}

func (c *countingWriter) Write(data []byte) (int, error) {
	n, err := c.Writer.Write(data)
	c.n += uint64(n)
	return n, err
}

// Results yields the outcome of each chunk of a pipeline's last stage in the order of completion, until
// the pipeline has ended, or an error as the last element. A later result for a chunk replaces an earlier
// one. [Client.WriteResult] returns the output of a result's job. The reason OUTPUT_CORRECTED means that an
// earlier stage was wrong: the caller must discard all results and call Results again.
func (c *Client) Results(ctx context.Context, id string) iter.Seq2[*operatorv1.ChunkResult, error] {
	return c.UncheckedResults(ctx, id, nil)
}

// UncheckedResults is like [Client.Results]. onUnchecked has the meaning of [OutputOptions.OnUnchecked].
func (c *Client) UncheckedResults(ctx context.Context, id string, onUnchecked func()) iter.Seq2[*operatorv1.ChunkResult, error] {
	return func(yield func(*operatorv1.ChunkResult, error) bool) {
		ctx := c.histories.beginWait(ctx, id)
		var cursor uint64
		open := func(ctx context.Context) (*connect.ServerStreamForClient[operatorv1.WatchResultsResponse], error) {
			return c.WatchResults(ctx, &operatorv1.WatchResultsRequest{Id: id, Cursor: cursor, AcceptUnchecked: onUnchecked != nil})
		}
		for res, err := range streamWithProgress(ctx, c, open, func(res *operatorv1.WatchResultsResponse) bool { return res.Cursor > cursor }) {
			if err != nil {
				yield(nil, err)
				return
			}
			cursor = max(cursor, res.Cursor)
			if res.Unchecked && onUnchecked != nil {
				onUnchecked()
			}
			for _, result := range res.Results {
				if !yield(result, nil) {
					return
				}
			}
		}
	}
}

// failedChunksPerPage is the largest page that ListFailedChunks returns.
const failedChunksPerPage = 500

// FailedChunks yields the chunks of a pipeline that have no output because their job failed, by stage and
// chunk, or an error as the last element.
func (c *Client) FailedChunks(ctx context.Context, id string) iter.Seq2[*operatorv1.FailedChunk, error] {
	return func(yield func(*operatorv1.FailedChunk, error) bool) {
		ctx := c.histories.begin(ctx)
		for token := ""; ; {
			res, err := c.ListFailedChunks(ctx, &operatorv1.ListFailedChunksRequest{Id: id, PageSize: failedChunksPerPage, PageToken: token})
			if err != nil {
				yield(nil, err)
				return
			}
			for _, chunk := range res.Chunks {
				if !yield(chunk, nil) {
					return
				}
			}
			if token = res.NextPageToken; token == "" {
				return
			}
		}
	}
}
