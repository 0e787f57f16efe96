package orchestrator

import (
	"testing"

	"google.golang.org/protobuf/proto"

	clusterv1 "github.com/shardy-network/orchestrator/proto/shardy/cluster/v1"
)

func TestSlowestMemberHoldsTheHorizon(t *testing.T) {
	common := &clusterv1.QueryAnswer{Position: 99} // a lean member
	mergeProgress(common, &clusterv1.QueryAnswer{Position: 90, PublishedSize: new(uint64(80)), Signed: []uint64{10, 30}})
	mergeProgress(common, &clusterv1.QueryAnswer{Position: 95, PublishedSize: new(uint64(70)), Signed: []uint64{20, 30}})
	mergeProgress(common, &clusterv1.QueryAnswer{Position: 5}) // another one
	want := &clusterv1.QueryAnswer{Position: 5, PublishedSize: new(uint64(70)), Signed: []uint64{10, 20, 30}}
	if !proto.Equal(common, want) {
		t.Errorf("got %v, want %v", common, want)
	}
}
