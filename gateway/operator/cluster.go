package operator

import (
	"context"
	"errors"
	"fmt"

	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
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
func (a *API) GetCluster(ctx context.Context, req *operatorv1.GetClusterRequest) (*operatorv1.GetClusterResponse, error) {
	if a.deps.Cluster == nil {
		return nil, errNoCluster
	}
	return a.deps.Cluster.GetCluster(ctx, req)
}

// DrainNode asks a member to hand over its shards and workers.
func (a *API) DrainNode(ctx context.Context, req *operatorv1.DrainNodeRequest) (*operatorv1.DrainNodeResponse, error) {
	if a.deps.Cluster == nil {
		return nil, errNoCluster
	}
	if req.Node == "" || len(req.Node) > maxNode {
		return nil, invalidField("node", fmt.Sprintf("must be the name of a member, at most %d characters long", maxNode))
	}
	return a.deps.Cluster.DrainNode(ctx, req)
}
