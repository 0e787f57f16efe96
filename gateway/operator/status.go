package operator

import (
	"context"

	"github.com/shardy-network/orchestrator/actors/pipeline"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// GetStatus returns the status of the process and the position of the log's head.
func (a *API) GetStatus(ctx context.Context, _ *operatorv1.GetStatusRequest) (*operatorv1.GetStatusResponse, error) {
	res := &operatorv1.GetStatusResponse{}
	if a.deps.Status != nil {
		var err error
		if res, err = a.deps.Status(ctx); err != nil {
			return nil, err
		}
	}
	head, err := a.deps.Log.Head(ctx)
	if err != nil {
		return nil, err
	}
	res.Head = uint64(head)
	if a.deps.Rules == nil || a.deps.Rules() >= 4 {
		res.MaxPipelineChunks = pipeline.MaxStageChunks
	}
	return res, nil
}
