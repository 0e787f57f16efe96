package operator

import (
	"context"
	"errors"
	"fmt"

	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// The refusals of a cluster.
var (
	// ErrNoNode says that no member has this name.
	ErrNoNode = errors.New("no such process in the cluster")
	// ErrLastNode refuses to drain the one process that is left: nobody could take over its work.
	ErrLastNode = errors.New("no other process could take over")
	// ErrNodeSilent says that a process cannot be asked: it does not answer, or the way to it is cut.
	ErrNodeSilent = errors.New("the process does not answer")
)

// Cluster is the processes that share one log, as one of them sees it.
//
// GetCluster MUST NOT wait for other processes. DrainNode MUST return when the process has agreed to hand over, not when it
// has; for one that does so already it MUST say the same again.
type Cluster interface {
	GetCluster(ctx context.Context, req *operatorv1.GetClusterRequest) (*operatorv1.GetClusterResponse, error)
	DrainNode(ctx context.Context, req *operatorv1.DrainNodeRequest) (*operatorv1.DrainNodeResponse, error)
}

// maxNode is how long the name of a process may be.
const maxNode = 32

// GetCluster shows how the processes that share the log split the work.
func (a *API) GetCluster(ctx context.Context, req *operatorv1.GetClusterRequest) (*operatorv1.GetClusterResponse, error) {
	if a.deps.Cluster == nil {
		return nil, errNoCluster
	}
	return a.deps.Cluster.GetCluster(ctx, req)
}

// DrainNode has a process hand over its shards and workers.
func (a *API) DrainNode(ctx context.Context, req *operatorv1.DrainNodeRequest) (*operatorv1.DrainNodeResponse, error) {
	if a.deps.Cluster == nil {
		return nil, errNoCluster
	}
	if req.Node == "" || len(req.Node) > maxNode {
		return nil, invalidField("node", fmt.Sprintf("want the name of a process, at most %d characters", maxNode))
	}
	return a.deps.Cluster.DrainNode(ctx, req)
}
