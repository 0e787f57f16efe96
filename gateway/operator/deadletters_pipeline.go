package operator

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors/pipeline"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// maxCachedPipelines is the maximum size of a pipelineCache.
const maxCachedPipelines = 64

// pipelineCache holds the pipelines that one call reads, in the state in which they were first
// read. It is emptied when it is full.
type pipelineCache struct {
	entities *entityReader
	hub      *hub

	mu      sync.Mutex
	entries map[string]*pipelineEntry
	// resuming holds the failed pipelines that have a chunk which checkChunkOpen accepted, with their counts of
	// resumptions.
	resuming map[string]uint32
}

type pipelineEntry struct {
	once sync.Once
	view *pipelineView
	err  error
}

func (b *pipelineCache) read(ctx context.Context, id string) (*pipelineView, error) {
	b.mu.Lock()
	p := b.entries[id]
	if p == nil {
		if b.entries == nil || len(b.entries) >= maxCachedPipelines {
			b.entries = map[string]*pipelineEntry{}
		}
		p = &pipelineEntry{}
		b.entries[id] = p
	}
	b.mu.Unlock()
	p.once.Do(func() { p.view, p.err = b.entities.readPipeline(ctx, internalAdmin, id) })
	return p.view, p.err
}

// checkChunkOpen returns an error if the dead letter's pipeline no longer accepts successor as the
// job for that chunk. The check is advisory: the pipeline makes the final decision and cancels a
// job that comes too late.
func (b *pipelineCache) checkChunkOpen(ctx context.Context, v *jobView, successor string) error {
	spec := v.job.Spec
	if spec.Pipeline == "" {
		return nil
	}
	p, err := b.read(ctx, spec.Pipeline)
	if err != nil {
		return fmt.Errorf("pipeline: %w", err)
	}
	if p.p.State == operatorv1.PipelineState_PIPELINE_STATE_FAILED {
		if err := p.checkResumable(); err != nil {
			return fmt.Errorf("%w: %s is failed: %v", pipeline.ErrEnded, spec.Pipeline, err)
		}
	} else if p.p.State != operatorv1.PipelineState_PIPELINE_STATE_RUNNING {
		return fmt.Errorf("%w: %s is %s", pipeline.ErrEnded, spec.Pipeline, enumName(p.p.State.String(), "PIPELINE_STATE_"))
	}
	if spec.Stage != p.p.Stage || p.idle {
		return fmt.Errorf("%w: %s has continued without chunk %d of stage %d",
			errStageOver, spec.Pipeline, spec.Chunk, spec.Stage)
	}
	record := p.irregular[spec.Chunk]
	if record.Verified {
		return fmt.Errorf("%w: chunk %d already has an output", errChunk, spec.Chunk)
	}
	job := p.currentJob(p.p.Stage, spec.Chunk)
	superseded := job != v.job.Id && job != successor
	if superseded && spec.Recomputation > 0 {
		return fmt.Errorf("%w: this recomputation has not changed the outcome of chunk %d; see job %s",
			errChunk, spec.Chunk, job)
	}
	if superseded && (p.p.Resumptions > 0 || record.Claimed() || record.Job != "" && !record.Reused) {
		return fmt.Errorf("%w: job %s now computes chunk %d", errChunk, job, spec.Chunk)
	}
	if p.stopped() {
		b.noteResuming(p)
	}
	return nil
}

func (b *pipelineCache) noteResuming(v *pipelineView) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.resuming == nil {
		b.resuming = map[string]uint32{}
	}
	b.resuming[v.p.Id] = v.p.Resumptions
}

// resumeTimeout limits the wait for failed pipelines to learn of their requeued or edited jobs.
const resumeTimeout = 5 * time.Second

// awaitResumptions waits briefly until the failed pipelines have resumed, so that the caller's next
// request finds them running. The jobs resume them in any case, so an error is ignored.
func (b *pipelineCache) awaitResumptions(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, resumeTimeout)
	defer cancel()
	for id, before := range b.resuming {
		b.awaitResumption(ctx, id, before)
	}
}

func (b *pipelineCache) awaitResumption(ctx context.Context, id string, before uint32) {
	changed, end := b.hub.watchPipeline(id)
	defer end()
	for v := newPipelineView(id); b.entities.foldPipeline(ctx, callerOf(ctx), v) == nil && v.p.Resumptions == before; {
		select {
		case <-changed.ch:
		case <-ctx.Done():
			return
		}
	}
}
