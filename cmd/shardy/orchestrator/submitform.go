package orchestrator

import (
	"context"

	"golang.org/x/sync/errgroup"

	"github.com/shardy-network/orchestrator/projections/dashboard"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// canaryBytes is the maximum number of bytes of the first chunk that are used as input for an
// uploaded module's trial run.
const canaryBytes = 64 << 10

// Submit submits work in the same way as shardy run: a single chunk becomes a job, and several
// become a pipeline.
func (a actions) Submit(ctx context.Context, by string, w dashboard.Work) (job, pipeline string, err error) {
	module := w.Module
	if len(w.Upload) > 0 {
		first := w.Chunks[0]
		res, err := act(ctx, a, by, op.ModuleServiceAdmitModuleProcedure, a.api.AdmitModule, &operatorv1.AdmitModuleRequest{
			Module: w.Upload, Canary: first[:min(len(first), canaryBytes)],
		})
		if err != nil {
			return "", "", err
		}
		module = res.GetModule().GetName()
	}
	spec := &eventv1.JobSpec{Module: module, FuelLimit: w.Fuel, MinTier: w.MinTier, Tenant: w.Tenant, Pool: w.Pool, Output: &eventv1.OutputSpec{}}
	if len(w.Chunks) == 1 {
		res, err := act(ctx, a, by, op.JobServiceSubmitJobsProcedure, a.api.SubmitJobs, &operatorv1.SubmitJobsRequest{
			Jobs: []*operatorv1.NewJob{{Spec: spec, Payload: w.Chunks[0]}},
		})
		if err != nil {
			return "", "", err
		}
		if j := res.GetJobs()[0]; j.GetCode() != 0 {
			return "", "", &dashboard.Refusal{Code: "JOB", Text: j.GetDetail()}
		} else {
			return j.GetId(), "", nil
		}
	}
	chunks, err := a.storeChunks(ctx, by, w.Chunks)
	if err != nil {
		return "", "", err
	}
	res, err := act(ctx, a, by, op.PipelineServiceSubmitPipelineProcedure, a.api.SubmitPipeline, &operatorv1.SubmitPipelineRequest{
		Chunks: chunks, Spec: &eventv1.PipelineSpec{
			Name: w.Name, Tenant: w.Tenant, MaxFailures: w.MaxFailures, Stages: []*eventv1.StageSpec{{Name: "run", Template: spec}},
		},
	})
	return "", res.GetId(), err
}

// storeChunks uploads the chunks of one submission from the dashboard. They count as one request
// against the caller's rate limit.
func (a actions) storeChunks(ctx context.Context, by string, chunks [][]byte) ([]*eventv1.BlobRef, error) {
	ctx, err := a.api.Act(ctx, a.bearer(ctx, by), op.ModuleServicePutBlobProcedure)
	if err != nil {
		return nil, dashboardError(err)
	}
	refs := make([]*eventv1.BlobRef, len(chunks))
	work, ctx := errgroup.WithContext(ctx)
	work.SetLimit(8)
	for i, chunk := range chunks {
		work.Go(func() error {
			res, err := a.api.PutBlob(ctx, &operatorv1.PutBlobRequest{Data: chunk})
			refs[i] = res.GetRef()
			return err
		})
	}
	return refs, dashboardError(work.Wait())
}
