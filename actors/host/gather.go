package host

import (
	"cmp"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/shardy-network/orchestrator/actors"
	pipelines "github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/events/manifest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Limits on the input of a stage that joins and cuts the outputs of the previous one.
const (
	maxGatherBytes = 256 << 20 // the total size of the joined outputs
	maxGatherCuts  = 100_000
)

// gatheredPartChunks is the number of chunks in each manifest that the host writes.
const gatheredPartChunks = 4096

// defaultGroupBytes is the size at which a reduction's group ends, unless its stage sets one.
const defaultGroupBytes = 1 << 20

// parallelJoins is the number of groups that a reduction joins at once. It hides the latency of an object store.
const parallelJoins = 4

// gather prepares the input of a stage from the outputs of the previous one, and starts the stage.
func (c *chunkRunner) gather(x actors.GatherStage) error {
	chunks := x.Outputs
	var err error
	switch {
	case x.Recut:
		chunks, err = c.recut(x.Outputs, x.ChunkBytes)
	case x.Reduce:
		chunks, err = c.joinGroups(x.Outputs, x.ChunkBytes)
	}
	if err != nil {
		return fmt.Errorf("gather for stage %d: %w", x.Stage, err)
	}
	start := &eventv1.StartStage{Stage: x.Stage, Rewinds: x.Rewinds}
	partChunks := gatheredPartChunks
	if c.host.Rules() < 4 { // Older members know only one manifest for each stage.
		partChunks = pipelines.MaxChunks
	}
	first := chunks[:min(len(chunks), partChunks)]
	part, err := c.putManifest(first)
	if err != nil {
		return err
	}
	start.Manifest = part.Manifest
	start.Chunks = part.Chunks
	for further := range slices.Chunk(chunks[len(first):], partChunks) {
		if part, err = c.putManifest(further); err != nil {
			return err
		}
		start.Further = append(start.Further, part)
	}
	return c.commandPipeline(x.Pipeline, &eventv1.Command{Kind: &eventv1.Command_StartStage{StartStage: start}})
}

func (c *chunkRunner) putManifest(chunks []*eventv1.BlobRef) (*eventv1.ChunkPart, error) {
	data, err := manifest.Encode(chunks, nil)
	if err != nil {
		return nil, err
	}
	ref, err := c.put(data)
	return &eventv1.ChunkPart{Manifest: ref, Chunks: uint32(len(chunks))}, err
}

// recut concatenates the outputs and cuts the result into chunks of size bytes. If size is 0, or all
// outputs are empty, the result is one chunk.
func (c *chunkRunner) recut(outputs []*eventv1.BlobRef, size uint64) ([]*eventv1.BlobRef, error) {
	var joined []byte
	for _, ref := range outputs {
		if uint64(len(joined))+ref.Size > maxGatherBytes {
			return nil, fmt.Errorf("the joined outputs exceed the limit of %d bytes", maxGatherBytes)
		}
		data, err := c.get(ref)
		if err != nil {
			return nil, err
		}
		joined = append(joined, data...)
	}
	if size == 0 {
		size = uint64(len(joined))
	}
	if size > 0 && uint64(len(joined))/size >= maxGatherCuts {
		return nil, fmt.Errorf("the joined outputs make %d or more chunks; use a larger chunk size", maxGatherCuts)
	}
	var chunks []*eventv1.BlobRef
	for len(joined) > 0 || len(chunks) == 0 {
		n := min(size, uint64(len(joined)))
		ref, err := c.put(joined[:n])
		if err != nil {
			return nil, err
		}
		chunks, joined = append(chunks, ref), joined[n:]
	}
	return chunks, nil
}

// joinGroups divides the outputs into groups of up to size bytes, and concatenates each into one chunk.
func (c *chunkRunner) joinGroups(outputs []*eventv1.BlobRef, size uint64) ([]*eventv1.BlobRef, error) {
	limit := c.host.cfg.Policy().GetMaxInputBytes()
	groups := pipelines.ReduceGroups(outputs, min(cmp.Or(size, defaultGroupBytes), limit))
	chunks := make([]*eventv1.BlobRef, len(groups))
	joins, ctx := errgroup.WithContext(c.host.ctx)
	joins.SetLimit(parallelJoins)
	for i := 0; i < len(groups) && ctx.Err() == nil; i++ {
		joins.Go(func() (err error) {
			chunks[i], err = c.join(groups[i], limit)
			return err
		})
	}
	err := joins.Wait()
	if c.host.ctx.Err() != nil {
		return nil, ErrStopped
	}
	return chunks, err
}

func (c *chunkRunner) join(outputs []*eventv1.BlobRef, limit uint64) (*eventv1.BlobRef, error) {
	size := uint64(0)
	for _, ref := range outputs {
		size += ref.Size
	}
	if size > limit {
		return nil, fmt.Errorf("%d consecutive outputs have %d bytes, but the deployment's max_input_bytes is %d: a reduction needs smaller outputs",
			len(outputs), size, limit)
	}
	joined := make([]byte, 0, size)
	for _, ref := range outputs {
		data, err := c.get(ref)
		if err != nil {
			return nil, err
		}
		joined = append(joined, data...)
	}
	return c.put(joined)
}
