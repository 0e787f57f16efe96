package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	pipelines "github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/events/manifest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A chunkRunner runs the effects of pipelines that read and write blobs. The effects of one
// pipeline run in order, one at a time. Each pipeline with pending effects has one goroutine, which
// ends when the pipeline's queue is empty.
type chunkRunner struct {
	host *Host

	mu           sync.Mutex
	waiting      map[string][]actors.Effect // by pipeline; the entry exists while the pipeline's goroutine runs
	lastSum      string                     // the SHA-256 of lastManifest
	lastManifest []byte                     // the manifest that was read most recently
}

// Limits on the input of a stage that joins and cuts the outputs of the previous one.
const (
	maxGatherBytes = 256 << 20 // the total size of the joined outputs
	maxGatherCuts  = 100_000
)

// gatheredPartChunks is the number of chunks in each manifest that the host writes.
const gatheredPartChunks = 4096

// maxJobCommands is the number of commands to its jobs that a pipeline may have in flight. It keeps
// a large window from flooding the log's queue, which other work shares.
const maxJobCommands = 1024

func newChunkRunner(h *Host) *chunkRunner {
	return &chunkRunner{host: h, waiting: map[string][]actors.Effect{}}
}

func (c *chunkRunner) add(x actors.Effect) {
	id := pipelineOf(x)
	c.mu.Lock()
	defer c.mu.Unlock()
	list, busy := c.waiting[id]
	c.waiting[id] = append(list, x)
	if !busy {
		c.host.wg.Go(func() { c.run(id) })
	}
}

func pipelineOf(x actors.Effect) string {
	switch x := x.(type) {
	case actors.SubmitChunks:
		return x.Pipeline
	case actors.CancelChunks:
		return x.Pipeline
	case actors.GatherStage:
		return x.Pipeline
	}
	return ""
}

func (c *chunkRunner) next(id string) (actors.Effect, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	list := c.waiting[id]
	if len(list) == 0 || c.host.ctx.Err() != nil {
		delete(c.waiting, id)
		return nil, false
	}
	c.waiting[id] = list[1:]
	return list[0], true
}

func (c *chunkRunner) run(id string) {
	for {
		x, ok := c.next(id)
		if !ok {
			return
		}
		if err := c.runEffect(x); err != nil && c.host.ctx.Err() == nil && !errors.Is(err, ErrStopped) {
			c.host.cfg.Logger.Error("pipeline failed", "pipeline", id, "error", err)
			c.commandPipeline(id, &eventv1.Command{Kind: &eventv1.Command_FailPipeline{FailPipeline: &eventv1.FailPipeline{Detail: err.Error()}}})
		}
	}
}

// runEffect runs one effect, and retries it while the blob store is unavailable, because an outage
// must not fail a pipeline.
func (c *chunkRunner) runEffect(x actors.Effect) (err error) {
	for pause := minProbe; ; pause = min(2*pause, maxProbe) {
		switch x := x.(type) {
		case actors.SubmitChunks:
			err = c.submit(x)
		case actors.CancelChunks:
			c.cancel(x)
		case actors.GatherStage:
			err = c.gather(x)
		}
		if !unavailable(err) {
			return err
		}
		if ctxtime.Sleep(c.host.ctx, pause) != nil {
			return ErrStopped
		}
	}
}

func (c *chunkRunner) submit(x actors.SubmitChunks) error {
	manifest, err := c.manifest(x.Manifest)
	if err != nil {
		return err
	}
	chunks, err := chunksOf(manifest, x.From-x.First, x.To-x.First)
	if err != nil {
		return fmt.Errorf("stage %d: %w", x.Stage, err)
	}
	if int(x.Stage) >= len(x.Spec.Stages) {
		return fmt.Errorf("the pipeline has no stage %d", x.Stage)
	}
	stage := x.Spec.Stages[x.Stage]
	return c.commandJobs(x.From, x.To, func(chunk uint32) (string, *eventv1.Command) {
		spec := proto.CloneOf(stage.Template)
		spec.Input, spec.Pipeline, spec.Stage, spec.Chunk, spec.Tenant = chunks[chunk-x.From], x.Pipeline, x.Stage, chunk, x.Spec.Tenant
		return pipelines.ChunkJobID(x.Pipeline, x.Spec.PrefixedJobs, x.Stage, chunk),
			&eventv1.Command{Kind: &eventv1.Command_SubmitJob{SubmitJob: &eventv1.SubmitJob{Spec: spec, Policy: stage.Policy}}}
	})
}

// cancel cancels the jobs for a range of a pipeline's chunks.
func (c *chunkRunner) cancel(x actors.CancelChunks) {
	// The error is dropped, because a job that is decided, or was never submitted, refuses the command.
	_ = c.commandJobs(x.From, x.To, func(chunk uint32) (string, *eventv1.Command) {
		return pipelines.ChunkJobID(x.Pipeline, x.Prefixed, x.Stage, chunk),
			&eventv1.Command{Kind: &eventv1.Command_CancelJob{CancelJob: &eventv1.CancelJob{By: "pipeline", Reason: x.Reason}}}
	})
}

// commandJobs sends a command to the job of each chunk in [from, to), and returns the first refusal. It
// waits for all replies even then, so that the pipeline's next effect cannot overtake a command.
func (c *chunkRunner) commandJobs(from, to uint32, command func(chunk uint32) (job string, cmd *eventv1.Command)) (first error) {
	replies := make(chan error, min(to-from, maxJobCommands))
	for next, pending := from, 0; next < to || pending > 0; pending-- {
		for ; next < to && pending < cap(replies); next, pending = next+1, pending+1 {
			chunk := next
			job, cmd := command(chunk)
			c.host.route(&request{
				to: actors.JobAddress(job), id: randomCommandID(), cmd: cmd, kind: kindInternal, load: hintFor(cmd),
				onReply: func(_ any, err error) {
					if err != nil {
						err = fmt.Errorf("chunk %d: %w", chunk, err)
					}
					replies <- err
				},
			})
		}
		select {
		case err := <-replies:
			first = cmp.Or(first, err)
		case <-c.host.ctx.Done():
			return ErrStopped
		}
	}
	return first
}

func (c *chunkRunner) gather(x actors.GatherStage) error {
	chunks := x.Outputs
	if x.Recut {
		var err error
		if chunks, err = c.recut(x.Outputs, x.ChunkBytes); err != nil {
			return fmt.Errorf("gather for stage %d: %w", x.Stage, err)
		}
	}
	start := &eventv1.StartStage{Stage: x.Stage}
	partChunks := gatheredPartChunks
	if c.host.upgrading() { // The previous release knows only one manifest for each stage.
		partChunks = pipelines.MaxChunks
	}
	// The first manifest is written even if it is empty, so that the pipeline records why it fails.
	first := chunks[:min(len(chunks), partChunks)]
	part, err := c.putManifest(first)
	if err != nil {
		return err
	}
	start.Manifest, start.Chunks = part.Manifest, part.Chunks
	for further := range slices.Chunk(chunks[len(first):], partChunks) {
		if part, err = c.putManifest(further); err != nil {
			return err
		}
		start.Further = append(start.Further, part)
	}
	c.commandPipeline(x.Pipeline, &eventv1.Command{Kind: &eventv1.Command_StartStage{StartStage: start}})
	return nil
}

func (c *chunkRunner) putManifest(chunks []*eventv1.BlobRef) (*eventv1.ChunkPart, error) {
	data, err := manifest.Encode(chunks, nil)
	if err != nil {
		return nil, err
	}
	ref, err := c.put(data)
	return &eventv1.ChunkPart{Manifest: ref, Chunks: uint32(len(chunks))}, err
}

// recut concatenates the outputs and cuts the result into chunks of size bytes. If size is 0, the
// result is one chunk.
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
	for len(joined) > 0 {
		n := min(size, uint64(len(joined)))
		ref, err := c.put(joined[:n])
		if err != nil {
			return nil, err
		}
		chunks, joined = append(chunks, ref), joined[n:]
	}
	return chunks, nil
}

// manifest returns the content of a manifest. It caches the latest one, because a large manifest is
// needed again for every batch of chunks that is submitted.
func (c *chunkRunner) manifest(ref *eventv1.BlobRef) ([]byte, error) {
	c.mu.Lock()
	last, data := c.lastSum, c.lastManifest
	c.mu.Unlock()
	if data != nil && last == string(ref.GetSha256()) {
		return data, nil
	}
	data, err := c.get(ref)
	if err != nil {
		return nil, fmt.Errorf("manifest: %w", err)
	}
	c.mu.Lock()
	c.lastSum, c.lastManifest = string(ref.GetSha256()), data
	c.mu.Unlock()
	return data, nil
}

// chunksOf decodes the chunks [from, to) of a manifest without decoding the others.
func chunksOf(manifest []byte, from, to uint32) ([]*eventv1.BlobRef, error) {
	var chunks []*eventv1.BlobRef
	for i := uint32(0); i < to; {
		if len(manifest) == 0 {
			return nil, fmt.Errorf("%w: chunks [%d, %d) are not in a manifest of %d chunks", events.ErrMalformed, from, to, i)
		}
		field, kind, n := protowire.ConsumeTag(manifest)
		if n < 0 {
			return nil, fmt.Errorf("manifest: %w: %w", events.ErrMalformed, protowire.ParseError(n))
		}
		manifest = manifest[n:]
		if n = protowire.ConsumeFieldValue(field, kind, manifest); n < 0 {
			return nil, fmt.Errorf("manifest: %w: %w", events.ErrMalformed, protowire.ParseError(n))
		}
		value := manifest[:n]
		manifest = manifest[n:]
		if field != 1 || kind != protowire.BytesType {
			continue
		}
		if i++; i <= from {
			continue
		}
		text, _ := protowire.ConsumeBytes(value)
		ref := new(eventv1.BlobRef)
		if err := proto.Unmarshal(text, ref); err != nil {
			return nil, fmt.Errorf("manifest: %w: %w", events.ErrMalformed, err)
		}
		chunks = append(chunks, ref)
	}
	return chunks, nil
}

func (c *chunkRunner) get(ref *eventv1.BlobRef) ([]byte, error) {
	if c.host.cfg.Blobs == nil || len(ref.GetSha256()) != 32 {
		return nil, fmt.Errorf("blob %x: %w", ref.GetSha256(), events.ErrNotFound)
	}
	return c.host.cfg.Blobs.Get(c.host.ctx, [32]byte(ref.Sha256))
}

func (c *chunkRunner) put(data []byte) (*eventv1.BlobRef, error) {
	if c.host.cfg.Blobs == nil {
		return nil, events.ErrUnsupported
	}
	return c.host.cfg.Blobs.Put(c.host.ctx, data)
}

func (c *chunkRunner) commandPipeline(pipeline string, cmd *eventv1.Command) {
	if _, err := c.host.perform(c.host.ctx, actors.PipelineAddress(pipeline), cmd); err != nil && c.host.ctx.Err() == nil && !errors.Is(err, context.Canceled) {
		c.host.cfg.Logger.Warn("pipeline rejected a command", "pipeline", pipeline, "error", err)
	}
}
