package cli

import (
	"context"
	"fmt"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/gateway/operator"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// fakeCluster is a cluster of three members: anna serves the API, bert drains on request, and carl
// is suspected to have failed.
type fakeCluster struct{ draining bool }

func serveCluster(t *testing.T) string {
	return operatortest.StartWith(t, scriptConfig(), func(d *operator.Deps) { d.Cluster = new(fakeCluster) }).URL
}

func (c *fakeCluster) GetCluster(context.Context, *operatorv1.GetClusterRequest) (*operatorv1.GetClusterResponse, error) {
	res := &operatorv1.GetClusterResponse{
		Node: "anna", Member: true,
		Members: []*operatorv1.ClusterMember{
			{Node: "anna", Run: 1, SinceUs: 1_000_000, Heard: true, Works: true, Workers: proto.Uint32(3), Shards: 128, Ledger: true, Url: "http://anna:7420"},
			{Node: "bert", Run: 2, SinceUs: 2_000_000, Heard: true, Works: true, Shards: 127, Draining: c.draining},
			{Node: "carl", Run: 3, SinceUs: 3_000_000, Doubted: true, DoubtedBy: "anna"},
		},
		Counters: &operatorv1.ClusterCounters{SinceUs: 1_000_000, Takeovers: 5, Moved: 7, LateWritesRefused: 2},
		Moves:    []*operatorv1.ClusterMove{{Shard: 17, From: "carl", To: "anna", AtUs: 4_000_000, Reason: operatorv1.MoveReason_MOVE_REASON_LOST}},
	}
	for i := range uint32(256) {
		s := &operatorv1.ClusterShard{Number: i, Owner: "anna", Epoch: 4, Entities: proto.Uint32(2)}
		if i%2 == 1 {
			s = &operatorv1.ClusterShard{Number: i, Owner: "bert", Epoch: 1}
		}
		res.Shards = append(res.Shards, s)
	}
	res.Shards[255] = &operatorv1.ClusterShard{Number: 255, Next: "anna"}
	return res, nil
}

func (c *fakeCluster) DrainNode(_ context.Context, req *operatorv1.DrainNodeRequest) (*operatorv1.DrainNodeResponse, error) {
	if req.Node != "bert" {
		return nil, fmt.Errorf("%w: %s", operator.ErrNoNode, req.Node)
	}
	c.draining = true
	return &operatorv1.DrainNodeResponse{Shards: 127, Workers: 4}, nil
}
