package operator

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/actors/access"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// Errors that a Cluster returns.
var (
	// ErrNoNode reports that no member has the given name.
	ErrNoNode = errors.New("the cluster has no member with this name")
	// ErrLastNode reports that a member cannot be drained because no other member could take over
	// its work.
	ErrLastNode = errors.New("no other member could take over the work")
	// ErrNodeSilent reports that a member does not respond or is unreachable.
	ErrNodeSilent = errors.New("the member does not respond")
)

var clusterServiceDecl = service{
	name: op.ClusterServiceName,
	handler: func(a *API, opts connect.HandlerOption) (string, http.Handler) {
		return op.NewClusterServiceHandler(a.clusterService, opts)
	},
	procedures: map[string]procedure{
		op.ClusterServiceGetClusterProcedure: {roles: access.Readers},
		op.ClusterServiceDrainNodeProcedure:  {roles: access.Staff},
	},
	errors: []mapping{
		{err: errNoCluster, code: connect.CodeUnimplemented, reason: "NO_CLUSTER"},
		{err: ErrNoNode, code: connect.CodeNotFound, reason: "NOT_FOUND"},
		{err: ErrLastNode, code: connect.CodeFailedPrecondition, reason: "LAST_NODE"},
		{err: ErrNodeSilent, code: connect.CodeUnavailable, reason: "NODE_SILENT"},
	},
}

// clusterService shows and drains the members of a cluster.
type clusterService struct {
	cluster Cluster // may be nil
}

func newClusterService(c *components) *clusterService {
	return &clusterService{cluster: c.deps.Cluster}
}

// Cluster is one member's view of the processes that share a log.
//
// GetCluster MUST NOT wait for other members. DrainNode MUST return as soon as the member has
// agreed to hand over its work, without waiting for the handover. For a member that is already
// draining, it MUST return the same response again.
type Cluster interface {
	GetCluster(ctx context.Context, req *operatorv1.GetClusterRequest) (*operatorv1.GetClusterResponse, error)
	DrainNode(ctx context.Context, req *operatorv1.DrainNodeRequest) (*operatorv1.DrainNodeResponse, error)
}

// maxNode is the maximum length of a member's name, in bytes.
const maxNode = 32

// GetCluster returns the cluster's members and how the work is divided among them.
func (svc *clusterService) GetCluster(
	ctx context.Context, req *operatorv1.GetClusterRequest,
) (*operatorv1.GetClusterResponse, error) {
	if svc.cluster == nil {
		return nil, errNoCluster
	}
	return svc.cluster.GetCluster(ctx, req)
}

// DrainNode asks a member to hand over its shards and workers.
func (svc *clusterService) DrainNode(
	ctx context.Context, req *operatorv1.DrainNodeRequest,
) (*operatorv1.DrainNodeResponse, error) {
	if svc.cluster == nil {
		return nil, errNoCluster
	}
	if req.Node == "" || len(req.Node) > maxNode {
		return nil, invalidField("node", fmt.Sprintf("must be the name of a member, at most %d characters long", maxNode))
	}
	return svc.cluster.DrainNode(ctx, req)
}
