package host

import (
	"cmp"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/shardy-network/orchestrator/actors"
	pipelines "github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/events/blocks"
	"github.com/shardy-network/orchestrator/events/manifest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Limits on the input of a stage that joins and cuts the outputs of the previous one.
const (
	maxGatherBytes = blocks.MaxBytes // the total size of the joined outputs
	maxGatherCuts  = 100_000
)

// gatheredPartChunks is the number of chunks in each manifest that the host writes.
const gatheredPartChunks = 4096

// defaultGroupBytes is the size at which a reduction's group ends, unless its stage sets one.
const defaultGroupBytes = 1 << 20

// parallelJoins is the number of groups that a reduction joins at once. It hides the latency of an object store.
const parallelJoins = 4

// An inputLimit is the size of a stage's largest chunk, and the name of its cause.
type inputLimit struct {
	bytes uint64
	name  string
}

func (l inputLimit) String() string { return fmt.Sprintf("%s is %d", l.name, l.bytes) }

func (c *chunkRunner) inputLimit(x actors.GatherStage) inputLimit {
	limit := inputLimit{bytes: c.host.cfg.Policy().GetMaxInputBytes(), name: "the deployment's max_input_bytes"}
	switch {
	case limit.bytes <= blocks.MaxWhole:
	case x.HasProof: // A proof is verified with its input in memory.
		return inputLimit{bytes: blocks.MaxWhole, name: "the limit for a job with a proof"}
	case c.host.Rules() < blocks.Rules:
		return inputLimit{bytes: blocks.MaxWhole, name: "the limit until all members of the cluster are upgraded"}
	}
	return limit
}

// gather prepares the input of a stage from the outputs of the previous one, and starts the stage.
func (c *chunkRunner) gather(x actors.GatherStage) error {
	chunks := x.Outputs
	limit := c.inputLimit(x)
	var err error
	switch {
	case x.Recut:
		chunks, err = c.recut(x.Outputs, x.ChunkBytes, limit)
	case x.Reduce:
		chunks, err = c.joinGroups(x.Outputs, x.ChunkBytes, limit)
	default:
		err = checkChunkSizes(chunks, limit)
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

// checkChunkSizes returns an error if an output is too large to be a chunk. Its job could otherwise wait for ever for a
// worker that accepts it.
func checkChunkSizes(outputs []*eventv1.BlobRef, limit inputLimit) error {
	for _, ref := range outputs {
		if ref.Size > limit.bytes {
			return fmt.Errorf("an output of the previous stage has %d bytes, but %s: "+
				"split the input into smaller chunks", ref.Size, limit)
		}
	}
	return nil
}

// recut concatenates the outputs and cuts the result into chunks of size bytes. If size is 0, or all
// outputs are empty, the result is one chunk.
func (c *chunkRunner) recut(outputs []*eventv1.BlobRef, size uint64, limit inputLimit) ([]*eventv1.BlobRef, error) {
	total := totalSize(outputs)
	size = min(cmp.Or(size, total), total)
	switch {
	case total > maxGatherBytes:
		return nil, fmt.Errorf("the joined outputs exceed the limit of %d bytes", uint64(maxGatherBytes))
	case size > limit.bytes:
		return nil, fmt.Errorf("the joined outputs make a chunk of %d bytes, but %s: "+
			"give the stage a chunk-size within that limit, or use a reduction", size, limit)
	case size > 0 && total/size >= maxGatherCuts:
		return nil, fmt.Errorf("the joined outputs make %d or more chunks; use a larger chunk size", maxGatherCuts)
	}
	cutter := newChunkCutter(c, outputs)
	defer cutter.close()
	var chunks []*eventv1.BlobRef
	for left := total; left > 0 || len(chunks) == 0; left -= min(size, left) {
		ref, err := cutter.cut(min(size, left))
		if err != nil {
			return nil, err
		}
		chunks = append(chunks, ref)
	}
	return chunks, nil
}

// joinGroups divides the outputs into groups of up to size bytes, and concatenates each into one chunk.
func (c *chunkRunner) joinGroups(outputs []*eventv1.BlobRef, size uint64, limit inputLimit) ([]*eventv1.BlobRef, error) {
	groups := pipelines.ReduceGroups(outputs, min(cmp.Or(size, defaultGroupBytes), limit.bytes))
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

func (c *chunkRunner) join(outputs []*eventv1.BlobRef, limit inputLimit) (*eventv1.BlobRef, error) {
	size := totalSize(outputs)
	if size > limit.bytes {
		return nil, fmt.Errorf("%d consecutive outputs have %d bytes, but %s: a reduction needs smaller outputs", len(outputs), size, limit)
	}
	cutter := newChunkCutter(c, outputs)
	defer cutter.close()
	return cutter.cut(size)
}

func totalSize(outputs []*eventv1.BlobRef) (size uint64) {
	for _, ref := range outputs {
		size += ref.Size
	}
	return size
}
