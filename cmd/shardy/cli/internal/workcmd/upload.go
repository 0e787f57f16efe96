package workcmd

import (
	"context"
	"iter"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/gateway/client"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// maxInlineChunk is the size up to which chunks are read in blocks instead of one by one.
const maxInlineChunk = 16 << 10

// Upload stores the chunks on the orchestrator and returns their references in order.
func Upload(ctx context.Context, a *core.App, api *core.Client, p *Chunks) ([]*eventv1.BlobRef, error) {
	progress := p.newProgress(a)
	defer progress.finish()
	return api.Upload(ctx, p.forClient(), progress.add)
}

// newProgress returns a display for the upload of the chunks.
func (p *Chunks) newProgress(a *core.App) *uploadProgress {
	progress := newUploadProgress(a)
	for i := range p.Count() {
		progress.total += uint64(p.Size(i))
	}
	return progress
}

// forClient yields the chunks with their origins.
func (p *Chunks) forClient() iter.Seq[client.Chunk] {
	return func(yield func(client.Chunk) bool) {
		i := 0
		for size, read := range p.all() {
			if !yield(client.Chunk{Size: size, Origin: p.origin(i), Read: read}) {
				return
			}
			i++
		}
	}
}
