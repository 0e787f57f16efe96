package orchestrator

import (
	"testing"

	"github.com/shardy-network/orchestrator/actors/host/membership"
	"github.com/shardy-network/orchestrator/events/blobs"
)

func TestClusterHasItsLedgerWhileThatMemberIsDown(t *testing.T) {
	store, err := blobs.Open(t.Context(), "mem://", blobs.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = store.Close() })
	other := &Orchestrator{cluster: &clusterNode{member: membership.New(membership.Config{Node: "bert"})}}
	other.storage.blobs = store
	if has, err := other.hasLedger(t.Context()); has || err != nil {
		t.Fatalf("before any member had --mesh: %v, %v", has, err)
	}
	down := &sharedLedger{cfg: &Config{Cluster: new(ClusterConfig)}, storage: &other.storage}
	if err := down.markLedger(t.Context()); err != nil {
		t.Fatal(err)
	}
	if has, err := other.hasLedger(t.Context()); !has || err != nil {
		t.Errorf("afterwards: %v, %v", has, err)
	}
}
