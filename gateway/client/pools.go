package client

import (
	"context"
	"errors"
	"slices"

	"connectrpc.com/connect"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// A release without pools ignores the pool of a submission, and gives the work to any worker. The types in this file send
// such submissions to procedures that it does not have, so that no failover or proxy can lead to that.

type restrictingJobClient struct {
	op.JobServiceClient
	pools op.PoolServiceClient
}

func (c restrictingJobClient) SubmitJobs(ctx context.Context, req *operatorv1.SubmitJobsRequest) (*operatorv1.SubmitJobsResponse, error) {
	if slices.ContainsFunc(req.GetJobs(), func(j *operatorv1.NewJob) bool { return j.GetSpec().GetPool() != "" }) {
		return c.pools.SubmitRestrictedJobs(ctx, req)
	}
	return c.JobServiceClient.SubmitJobs(ctx, req)
}

type restrictingPipelineClient struct {
	op.PipelineServiceClient
	pools op.PoolServiceClient
}

func (c restrictingPipelineClient) SubmitPipeline(ctx context.Context, req *operatorv1.SubmitPipelineRequest) (*operatorv1.SubmitPipelineResponse, error) {
	spec := req.GetSpec()
	if spec.GetPool() != "" || slices.ContainsFunc(spec.GetStages(), func(s *eventv1.StageSpec) bool { return s.GetTemplate().GetPool() != "" }) {
		return c.pools.SubmitRestrictedPipeline(ctx, req)
	}
	return c.PipelineServiceClient.SubmitPipeline(ctx, req)
}

// explainNoPools replaces the bare HTTP status with which a release without pools answers a call of PoolService.
var explainNoPools = connect.UnaryInterceptorFunc(func(next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
		res, err := next(ctx, req)
		if connect.CodeOf(err) == connect.CodeUnimplemented {
			err = withReason(connect.CodeFailedPrecondition, "NO_POOLS", errors.New("the orchestrator runs a release without pools: upgrade it"))
		}
		return res, err
	}
})
