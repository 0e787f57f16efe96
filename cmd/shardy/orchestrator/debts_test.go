package orchestrator

import (
	"errors"
	"os"
	"testing"

	"github.com/shardy-network/orchestrator/actors/host/horizon"
	"github.com/shardy-network/orchestrator/actors/host/membership"
	"github.com/shardy-network/orchestrator/events/blobs"
)

func TestNothingIsDroppedWithoutTheSettlementThatMayOwe(t *testing.T) {
	node := startSoloValidator(t).node
	for _, c := range []struct {
		name     string
		observes bool
		file     string
		want     error
	}{
		{name: "no ledger"},
		{name: "a state without --mesh", file: "settlement", want: errMayOwe},
		{name: "a restored chain without --mesh", file: "chain", want: errMayOwe},
		{name: "an observer", observes: true, file: "chain"},
		{name: "an observer that has paid", observes: true, file: "settlement", want: errMayOwe},
	} {
		o := &Orchestrator{cfg: Config{DataDir: t.TempDir()}}
		o.ledger = sharedLedger{cfg: &o.cfg, storage: &o.storage}
		if c.observes {
			o.ledger.node = node
		}
		if err := os.MkdirAll(o.ledger.meshDir(c.file), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := o.checkOwesNothing(t.Context()); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", c.name, err, c.want)
		}
	}
}

func TestOnlyTheMemberWithTheLedgerDropsHistory(t *testing.T) {
	store, err := blobs.Open(t.Context(), "mem://", blobs.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = store.Close() })
	o := &Orchestrator{cluster: &clusterNode{member: membership.New(membership.Config{Node: "bert"})}}
	o.ledger = sharedLedger{cfg: &o.cfg, storage: &o.storage}
	o.storage.blobs = store
	if err := o.keepUnpaid(t.Context(), new(horizon.Policy)); err != nil {
		t.Fatalf("before any member had --mesh: %v", err)
	}
	down := &sharedLedger{cfg: &Config{Cluster: new(ClusterConfig)}, storage: &o.storage}
	if err := down.markLedger(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := o.keepUnpaid(t.Context(), new(horizon.Policy)); !errors.Is(err, errMemberMayOwe) {
		t.Errorf("afterwards: %v", err)
	}
}
