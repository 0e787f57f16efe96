package orchestrator

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/shardy-network/orchestrator/actors/host/horizon"
	"github.com/shardy-network/orchestrator/mesh/settlement"
)

// This file keeps unpaid work from being dropped. Only a running settlement knows which work that is, so an orchestrator
// that may have paid on a ledger drops nothing without one.

var (
	errMayOwe = errors.New("this orchestrator has a ledger's files but does not pay, so it cannot tell which work is unpaid; " +
		"start it with --mesh and without --mesh-observe, or if it has left its ledger for good, " +
		"start it without both and remove the directory mesh from its data directory")
	errMemberMayOwe = errors.New("only the member with --mesh can tell which work is unpaid; " +
		"if the cluster has left its ledger for good, remove the file " + ledgerMarker + " from its blob store")
)

// keepUnpaid restricts a policy to the history that no payment needs. After an error, nothing may be dropped.
func (o *Orchestrator) keepUnpaid(ctx context.Context, p *horizon.Policy) error {
	l := &o.ledger
	if l.node != nil && l.catchingUp() {
		return settlement.ErrCatchingUp
	}
	if l.settlement == nil {
		return o.checkOwesNothing(ctx)
	}
	debts, err := l.settlement.Debts(ctx)
	if err != nil {
		return err
	}
	p.Position = min(p.Position, debts.Position)
	p.Unpaid = debts.Unpaid
	return nil
}

// checkOwesNothing returns an error if this process, which runs no settlement, belongs to a deployment that may pay.
func (o *Orchestrator) checkOwesNothing(ctx context.Context) error {
	if o.ledger.mayHavePaid() {
		return errMayOwe
	}
	if o.ledger.node != nil {
		return nil
	}
	has, err := o.hasLedger(ctx)
	if err != nil {
		return fmt.Errorf("look for the cluster's ledger: %w", err)
	}
	if has {
		return errMemberMayOwe
	}
	return nil
}

// mayHavePaid reports whether the data directory or the ledger has a trace of this orchestrator's settlement. A restore
// brings back the chain, but not the settlement's state.
func (l *sharedLedger) mayHavePaid() bool {
	if l.cfg.DataDir != "" {
		if _, err := os.Stat(l.meshDir("settlement")); !errors.Is(err, fs.ErrNotExist) {
			return true
		}
	}
	if l.node == nil {
		return l.hasChain()
	}
	state := l.node.Chain().State()
	return state.Cursor(l.node.Key()) != nil || state.Anchor(l.node.Key()) != nil
}
