package operator

import (
	"cmp"
	"context"
	"fmt"
	"net/http"

	"connectrpc.com/connect"
	lru "github.com/hashicorp/golang-lru/v2"
	weighted "golang.org/x/sync/semaphore"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/access"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/projections/tenants"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// resultsBytes is the size of the outputs at which a response of WatchResults is sent.
const resultsBytes = 1 << 20

var pipelineOutcomeServiceDecl = service{
	name: op.PipelineOutcomeServiceName,
	handler: func(a *API, opts connect.HandlerOption) (string, http.Handler) {
		return op.NewPipelineOutcomeServiceHandler(a.pipelineOutcomeService, opts)
	},
	procedures: map[string]procedure{
		op.PipelineOutcomeServiceWatchResultsProcedure:     {roles: access.Submitters, heartbeat: resultsHeartbeat},
		op.PipelineOutcomeServiceListFailedChunksProcedure: {roles: access.Everyone},
		op.PipelineOutcomeServiceResumePipelineProcedure:   {roles: access.Submitters},
	},
}

// pipelineOutcomeService reports the outcomes of single chunks, and resumes pipelines.
type pipelineOutcomeService struct {
	orchestrator Orchestrator
	quotas       *tenants.Quotas // may be nil
	hub          *hub
	policies     *policyCache
	entities     *entityReader
	content      *contentStore
	modules      *moduleRegistry
	admitter     *moduleAdmitter
	describer    *pipelineDescriber

	views  *lru.Cache[string, *sharedView] // by pipeline; see lockView
	tables *weighted.Weighted              // see maxTableTasks
}

func newPipelineOutcomeService(c *components) *pipelineOutcomeService {
	return &pipelineOutcomeService{
		orchestrator: c.deps.Orchestrator,
		quotas:       c.deps.Quotas,
		hub:          c.hub,
		policies:     c.policies,
		entities:     c.entities,
		content:      c.content,
		modules:      c.modules,
		admitter:     c.admitter,
		describer:    c.describer,
		views:        newLRU[string, *sharedView](maxSharedViews),
		tables:       weighted.NewWeighted(maxTableTasks),
	}
}

// WatchResults sends the outcomes of one stage's chunks in the order in which the pipeline has
// recorded them. The cursor is the revision of the pipeline's stream at which to continue.
//
// A stage that is discarded may start again with other chunks, so its results cannot be replaced one by
// one. The call fails if the client has any of them.
func (svc *pipelineOutcomeService) WatchResults(
	ctx context.Context, req *operatorv1.WatchResultsRequest, out *connect.ServerStream[operatorv1.WatchResultsResponse],
) error {
	changed, end := svc.hub.watchPipeline(req.Id)
	defer end()
	current, err := svc.entities.readPipeline(ctx, callerOf(ctx), req.Id)
	if err != nil {
		return err
	}
	if err := cmp.Or(actors.Deleted(current.p.Deleted), current.checkUntainted(), current.checkStage(req.Stage)); err != nil {
		return err
	}
	if err := out.Send(&operatorv1.WatchResultsResponse{Cursor: req.Cursor}); err != nil {
		return err
	}
	v := newPipelineView(req.Id)
	origins := newOriginReader(svc.content, v)
	cursor := req.Cursor
	for {
		batches, more, err := svc.readResults(ctx, v, current, req)
		if err != nil {
			return err
		}
		discarded := max(v.discardedBefore(req.Stage), current.discardedBefore(req.Stage))
		if cursor > 0 && cursor <= discarded {
			return errDiscarded
		}
		for _, b := range batches {
			if b.rev < discarded || len(b.results) == 0 {
				continue
			}
			cursor = b.rev + 1
			if err := svc.sendResults(ctx, b, origins, out); err != nil {
				return svc.entities.orDeleted(ctx, actors.PipelineAddress(req.Id), err)
			}
		}
		if more {
			continue
		}
		if !v.running() || req.NoWait {
			return v.checkUntainted()
		}
		if req.AcceptUnchecked && v.offersUnchecked() {
			return out.Send(&operatorv1.WatchResultsResponse{Cursor: cursor, Unchecked: true})
		}
		select {
		case <-changed.ch:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// checkStage checks WatchResultsRequest.stage.
func (v *pipelineView) checkStage(stage *uint32) error {
	switch {
	case stage == nil:
	case v.p.State != operatorv1.PipelineState_PIPELINE_STATE_COMPLETED:
		return fmt.Errorf("%w: wait until it is, or omit the stage", errNotCompleted)
	case *stage > v.p.Stage:
		return invalidField("stage", fmt.Sprint("must be at most ", v.p.Stage))
	}
	return nil
}

// discardedBefore returns the revision before which the results of a stage are void. nil stands for the last stage.
func (v *pipelineView) discardedBefore(stage *uint32) uint64 {
	if stage == nil {
		return v.discarded.rev
	}
	return v.at(*stage).firstRev
}

// A resultBatch holds the results of the fact at one revision, without their content.
type resultBatch struct {
	rev     uint64
	stage   uint32
	results []*operatorv1.ChunkResult
}

// readResults applies some further facts to the view, and returns the results in those that the
// request selects. It omits the outputs that the later view current knows to be wrong. more is true if the stream
// may have still more facts.
func (svc *pipelineOutcomeService) readResults(
	ctx context.Context, v, current *pipelineView, req *operatorv1.WatchResultsRequest,
) (batches []resultBatch, more bool, err error) {
	span := events.Span{From: v.next, Limit: outputFacts}
	err = svc.entities.readFacts(ctx, actors.PipelineAddress(v.p.Id).Stream(), span,
		func(f events.Fact, r events.Record) bool {
			v.apply(f, r.Time.UnixMicro())
			v.next = r.Rev + 1
			stage := *cmp.Or(req.Stage, new(v.p.Stages-1))
			if settled, ok := f.(*eventv1.JobsSettled); ok && r.Rev >= req.Cursor && v.p.Stage == stage {
				b := resultBatch{rev: r.Rev, stage: stage}
				for _, j := range settled.Jobs {
					latest, changed := current.at(stage).irregular[j.Chunk]
					if changed && j.Verified && r.Rev < current.next && !proto.Equal(latest.Output(), j.Output) {
						continue
					}
					b.results = append(b.results, &operatorv1.ChunkResult{
						Chunk: j.Chunk, Output: j.Output, Job: v.jobOf(j), Reused: j.Reused != "", Corrected: j.Corrected,
					})
				}
				batches = append(batches, b)
			}
			return true
		})
	return batches, v.next-span.From == outputFacts, err
}

// sendResults sends a batch with its origins and its small outputs. Only the last response moves the cursor past it.
func (svc *pipelineOutcomeService) sendResults(
	ctx context.Context, b resultBatch, origins *originReader, out *connect.ServerStream[operatorv1.WatchResultsResponse],
) error {
	res := &operatorv1.WatchResultsResponse{Cursor: b.rev}
	size := 0
	for i, r := range b.results {
		if size >= resultsBytes {
			if err := out.Send(res); err != nil {
				return err
			}
			res = &operatorv1.WatchResultsResponse{Cursor: b.rev}
			size = 0
		}
		var err error
		r.InputChunk, r.Origin, err = origins.of(ctx, b.stage, r.Chunk)
		if err != nil {
			return err
		}
		// A job that was deleted or is a dead letter cannot supply the output with which the referee has corrected it.
		if r.Output != nil && (r.Output.Size <= partBytes || r.Corrected && r.Output.Size <= MaxBlobBytes) {
			err := svc.content.sendContent(ctx, r.Output, func(part []byte) error {
				r.Data = append(r.Data, part...)
				return nil
			})
			if err != nil {
				return err
			}
		}
		res.Results = append(res.Results, r)
		size = size + len(r.Data) + len(r.Origin)
		b.results[i] = nil
	}
	res.Cursor++
	return out.Send(res)
}
