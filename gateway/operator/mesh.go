package operator

import (
	"context"
	"net/http"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/actors/access"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

var meshServiceDecl = service{
	name: op.MeshServiceName,
	handler: func(a *API, opts connect.HandlerOption) (string, http.Handler) {
		return op.NewMeshServiceHandler(a.meshService, opts)
	},
	procedures: map[string]procedure{
		op.MeshServiceGetMeshProcedure: {roles: access.Readers},
	},
	errors: []mapping{
		{err: errNoMesh, code: connect.CodeUnimplemented, reason: "NO_MESH"},
	},
}

// meshService shows this orchestrator's peers.
type meshService struct {
	mesh func(ctx context.Context) (*operatorv1.GetMeshResponse, error) // may be nil
}

func newMeshService(c *components) *meshService {
	return &meshService{mesh: c.deps.Mesh}
}

// GetMesh returns this orchestrator's peers and connections.
func (svc *meshService) GetMesh(
	ctx context.Context, _ *operatorv1.GetMeshRequest,
) (*operatorv1.GetMeshResponse, error) {
	if svc.mesh == nil {
		return nil, errNoMesh
	}
	return svc.mesh(ctx)
}
