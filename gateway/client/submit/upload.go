package submit

import (
	"context"
	"iter"

	"github.com/shardy-network/orchestrator/gateway/client"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// maxInlineChunk is the size up to which chunks are read in blocks instead of one by one.
const maxInlineChunk = 16 << 10

// Upload stores the chunks on the orchestrator and returns their references in order.
func Upload(ctx context.Context, api *Remote, p *Chunks) ([]*eventv1.BlobRef, error) {
	progress := p.newProgress(api)
	defer progress.Finish()
	return api.Upload(ctx, p.forClient(), progress.Add)
}

// uploadShared is Upload for the shared data of a job. It first refuses more than the orchestrator would accept.
func uploadShared(ctx context.Context, api *Remote, shared *Chunks) ([]*eventv1.BlobRef, error) {
	if size := shared.totalSize(); size > 0 {
		status, err := api.GetStatus(ctx, &operatorv1.GetStatusRequest{})
		if err != nil {
			return nil, err
		}
		if limit := status.MaxSharedBytes; limit > 0 && size > limit {
			return nil, Refusedf("it has %s, but this orchestrator accepts %s: its operator sets that with serve --max-shared",
				FormatBytes(size), FormatBytes(limit))
		}
	}
	return Upload(ctx, api, shared)
}

// newProgress returns a display for the upload of the chunks.
func (p *Chunks) newProgress(api *Remote) UploadProgress { return api.Progress.Upload(p.totalSize()) }

func (p *Chunks) totalSize() (bytes uint64) {
	for i := range p.Count() {
		bytes += uint64(p.Size(i))
	}
	return bytes
}

// forClient yields the chunks with their origins.
func (p *Chunks) forClient() iter.Seq[client.Chunk] {
	return func(yield func(client.Chunk) bool) {
		i := 0
		for size, read := range p.all() {
			source, err := p.large(i)
			chunk := client.Chunk{Size: size, Origin: p.origin(i), Read: read, Source: source}
			if err != nil {
				chunk = failedChunk(err)
			}
			if !yield(chunk) || err != nil {
				return
			}
			i++
		}
	}
}
