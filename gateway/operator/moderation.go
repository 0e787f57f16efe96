package operator

import (
	"context"
	"net/http"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/actors/access"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

var moderationServiceDecl = service{
	name: op.ModerationServiceName,
	handler: func(a *API, opts connect.HandlerOption) (string, http.Handler) {
		return op.NewModerationServiceHandler(a.workerService, opts)
	},
	procedures: map[string]procedure{
		op.ModerationServiceModerateNameProcedure: {roles: access.Staff},
	},
}

// ModerateName hides a worker's display name from the public pages, or shows it again.
func (svc *workerService) ModerateName(
	ctx context.Context, req *operatorv1.ModerateNameRequest,
) (*operatorv1.ModerateNameResponse, error) {
	err := svc.sendWorkerCommand(ctx, req.Key, req.Reason, false, &eventv1.Command{Kind: &eventv1.Command_ModerateName{
		ModerateName: &eventv1.ModerateName{Hidden: req.Hidden, By: callerOf(ctx).name, Reason: req.Reason},
	}})
	return &operatorv1.ModerateNameResponse{}, err
}
