package host

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	pipelines "github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/actors/verification/sample"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A chunkRunner runs the effects of pipelines that read and write blobs. The effects of one
// pipeline run in order, one at a time. Each pipeline with pending effects has one goroutine, which
// ends when the pipeline's queue is empty.
type chunkRunner struct {
	host        *Host
	portability *portability

	mu           sync.Mutex
	waiting      map[string][]actors.Effect // by pipeline; the entry exists while the pipeline's goroutine runs
	lastSum      string                     // the SHA-256 of lastManifest
	lastManifest []byte                     // the manifest that was read most recently
}

// maxJobCommands is the number of commands to its jobs that a pipeline may have in flight. It keeps
// a large window from flooding the log's queue, which other work shares.
const maxJobCommands = 1024

func newChunkRunner(h *Host) *chunkRunner {
	return &chunkRunner{host: h, portability: newPortability(h), waiting: map[string][]actors.Effect{}}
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
	case actors.RecomputeChunks:
		return x.Pipeline
	case actors.DiscardJobs:
		return x.Pipeline
	case actors.CancelJobs:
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
			_ = c.commandPipeline(id, &eventv1.Command{
				Kind: &eventv1.Command_FailPipeline{FailPipeline: &eventv1.FailPipeline{Detail: err.Error()}},
			})
		}
	}
}

// runEffect runs one effect, and retries it while the blob store is unavailable or a deletion
// has erased what it stored, because neither must fail a pipeline.
func (c *chunkRunner) runEffect(x actors.Effect) (err error) {
	for pause := minProbe; ; pause = min(2*pause, maxRetry) {
		switch x := x.(type) {
		case actors.SubmitChunks:
			err = c.submit(x)
		case actors.CancelChunks:
			c.cancel(int(x.To-x.From), x.Reason, func(i int) string {
				return pipelines.ResumedJobID(x.Pipeline, x.Prefixed, x.Resumption, x.Stage, x.From+uint32(i))
			})
		case actors.RecomputeChunks:
			err = c.recompute(x)
		case actors.CancelJobs:
			c.cancel(len(x.Jobs), x.Reason, func(i int) string { return x.Jobs[i] })
		case actors.DiscardJobs:
			c.discard(x)
		case actors.GatherStage:
			err = c.gather(x)
		}
		if !unavailable(err) && !errors.Is(err, actors.ErrErasing) {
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
	if x.Work == nil {
		return fmt.Errorf("the pipeline has no stage %d", x.Stage)
	}
	next := x.From
	for inputs := range slices.Chunk(chunks, maxJobCommands) {
		specs := make([]*eventv1.JobSpec, len(inputs))
		for i, input := range inputs {
			specs[i] = sample.ChunkSpec(x, next, input)
			next++
		}
		if wanted, err := c.submitAdmitted(x, c.reuseVerdicts(x, specs)); !wanted || err != nil {
			return err
		}
	}
	return nil
}

// submitAdmitted submits the jobs as their tenant's quota allows. It reports false if it has given up; see admit.
func (c *chunkRunner) submitAdmitted(x actors.SubmitChunks, specs []*eventv1.JobSpec) (wanted bool, err error) {
	ids := make([]string, len(specs))
	for i, spec := range specs {
		ids[i] = ownJobID(x, spec.Chunk)
	}
	for len(ids) > 0 && err == nil {
		n, release := c.admit(x, ids)
		if n == 0 {
			return false, nil
		}
		err = c.submitJobs(x.Work.Policy, ids[:n], specs[:n])
		release()
		ids, specs = ids[n:], specs[n:]
	}
	return true, err
}

func (c *chunkRunner) submitJobs(policy *eventv1.JobPolicy, ids []string, specs []*eventv1.JobSpec) error {
	refusals, err := c.commandJobs(len(specs), func(i int) (string, *eventv1.Command) {
		return ids[i], &eventv1.Command{
			Kind: &eventv1.Command_SubmitJob{SubmitJob: &eventv1.SubmitJob{Spec: specs[i], Policy: policy}},
		}
	})
	for i, refusal := range refusals {
		if refusal != nil {
			return fmt.Errorf("chunk %d: %w", specs[i].Chunk, refusal)
		}
	}
	return err
}

func ownJobID(x actors.SubmitChunks, chunk uint32) string {
	return pipelines.ResumedJobID(x.Pipeline, x.Spec.PrefixedJobs, x.Resumption, x.Stage, chunk)
}

// cancel cancels n jobs of a pipeline.
func (c *chunkRunner) cancel(n int, reason string, job func(i int) string) {
	// Refusals are dropped, because a job that is decided, or was never submitted, refuses the command.
	_, _ = c.commandJobs(n, func(i int) (string, *eventv1.Command) {
		return job(i), &eventv1.Command{
			Kind: &eventv1.Command_CancelJob{CancelJob: &eventv1.CancelJob{By: "pipeline", Reason: reason}},
		}
	})
}

func (c *chunkRunner) discard(x actors.DiscardJobs) {
	// Refusals are dropped, because a job that is no longer a dead letter refuses the command.
	_, _ = c.commandJobs(len(x.Jobs), func(i int) (string, *eventv1.Command) {
		return x.Jobs[i], &eventv1.Command{
			Kind: &eventv1.Command_DiscardJob{DiscardJob: &eventv1.DiscardJob{By: x.By, Reason: x.Reason}},
		}
	})
}

// commandJobs sends n commands to jobs, and returns the refusal of each, or nil. It waits for all replies,
// so that the pipeline's next effect cannot overtake a command. It fails only if the host is closed.
func (c *chunkRunner) commandJobs(
	n int, command func(i int) (job string, cmd *eventv1.Command),
) (refusals []error, err error) {
	refusals = make([]error, n)
	replies := make(chan struct{}, min(n, maxJobCommands))
	for next, pending := 0, 0; next < n || pending > 0; pending-- {
		for ; next < n && pending < cap(replies); next, pending = next+1, pending+1 {
			refusal := &refusals[next]
			job, cmd := command(next)
			c.host.route(&request{
				to: actors.JobAddress(job), id: randomCommandID(), cmd: cmd, kind: kindInternal, load: hintFor(cmd),
				onReply: func(_ any, err error) {
					*refusal = err
					replies <- struct{}{}
				},
			})
		}
		select {
		case <-replies:
		case <-c.host.ctx.Done():
			return nil, ErrStopped
		}
	}
	return refusals, nil
}

// manifest returns the content of a manifest. It caches the latest one, because a large manifest is
// needed again for every batch of chunks that is submitted, and for every chunk that a sample checks early.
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
	c.lastSum = string(ref.GetSha256())
	c.lastManifest = data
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
		n = protowire.ConsumeFieldValue(field, kind, manifest)
		if n < 0 {
			return nil, fmt.Errorf("manifest: %w: %w", events.ErrMalformed, protowire.ParseError(n))
		}
		value := manifest[:n]
		manifest = manifest[n:]
		if field != 1 || kind != protowire.BytesType {
			continue
		}
		i++
		if i <= from {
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

// commandPipeline returns only actors.ErrErasing, and logs any other refusal.
func (c *chunkRunner) commandPipeline(pipeline string, cmd *eventv1.Command) error {
	_, err := c.host.perform(c.host.ctx, actors.PipelineAddress(pipeline), cmd)
	if errors.Is(err, actors.ErrErasing) {
		return err
	}
	if err != nil && c.host.ctx.Err() == nil && !errors.Is(err, context.Canceled) {
		c.host.cfg.Logger.Warn("pipeline rejected a command", "pipeline", pipeline, "error", err)
	}
	return nil
}
