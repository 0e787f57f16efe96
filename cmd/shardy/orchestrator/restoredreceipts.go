package orchestrator

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"os"

	"github.com/shardy-network/orchestrator/actors/cluster"
	"github.com/shardy-network/orchestrator/actors/ledger/offer"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/mesh/chain"
	"github.com/shardy-network/orchestrator/mesh/verify"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// This file implements gateway.Deps.PaidBeforeRestore. Only a ledger node whose chain extends beyond the restore can
// tell which jobs were paid before it. The log cannot, because a client may submit a lost job again under the same id.

var (
	errNoLedgerNode = errors.New("the orchestrator with --mesh is unavailable")
	errChainBehind  = errors.New("the ledger node is catching up, or has no block from after the restore")
)

// needsPaidCheck reports whether the log has been restored, and the deployment may have a ledger.
func (o *Orchestrator) needsPaidCheck() bool {
	return o.storage.restored != nil && (o.cluster != nil || o.ledger.hasChain())
}

// hasChain reports whether the data directory may have a chain, even if this process runs without a ledger node.
func (l *sharedLedger) hasChain() bool {
	if l.node != nil || l.cfg.DataDir == "" {
		return l.node != nil
	}
	_, err := os.Stat(l.meshDir("chain"))
	return !errors.Is(err, fs.ErrNotExist)
}

// paidBeforeRestore asks the ledger node, which may run in another member of the cluster.
func (o *Orchestrator) paidBeforeRestore(ctx context.Context, jobs []string) (paid []string, err error) {
	if o.ledger.node != nil || o.cluster == nil {
		return o.ledger.paidBeforeRestore(ctx, jobs)
	}
	if peers := o.cluster.responsivePeers((*eventv1.MemberJoined).GetLedger); len(peers) > 0 {
		return o.host.PaidBeforeRestoreAt(ctx, peers[0].GetPeerId(), jobs)
	}
	if o.cluster.hadLedger.Load() || o.ledger.hasChain() {
		return nil, errNoLedgerNode
	}
	return nil, nil
}

// readLedgerHistory sets hadLedger from the log. The list of members lacks those that are down, and a restored blob
// store lacks ledgerMarker. It does nothing if p is nil.
func (p *clusterNode) readLedgerHistory(ctx context.Context) error {
	if p == nil {
		return nil
	}
	return logread.Optional(p.storage.log, cluster.Address.Stream()).CatchUp(ctx, 0, func(e logread.Entry) error {
		if joined, ok := e.Fact.(*eventv1.MemberJoined); ok {
			p.noteLedger(joined)
		}
		return nil
	})
}

func (p *clusterNode) noteLedger(m *eventv1.MemberJoined) {
	if m.GetLedger() {
		p.hadLedger.Store(true)
	}
}

// paidBeforeRestore returns those of the jobs that the ledger has settled alone, except for those that it is known to
// have settled with a verdict from after the log's last restore.
func (l *sharedLedger) paidBeforeRestore(ctx context.Context, jobs []string) (paid []string, err error) {
	if l.node == nil {
		return nil, errNoLedgerNode
	}
	if l.storage.restored == nil {
		return nil, nil
	}
	restoredUs := l.storage.restored.At.UnixMicro()
	// A node that has not reached its peers does not know that it is behind, so the time of its last block counts too.
	state := l.node.Chain().State()
	if state.TimeUs() < restoredUs || l.catchingUp() {
		return nil, errChainBehind
	}
	key := l.node.Key()
	recent := map[uint64]map[string]bool{} // the results of settledAfterRestore, by height
	for _, job := range jobs {
		settled := state.Settled(key, job)
		if settled == nil {
			continue
		}
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		if recent[settled.Height] == nil {
			recent[settled.Height] = settledAfterRestore(l.node.Chain(), settled.Height, key, restoredUs)
		}
		if !recent[settled.Height][job] {
			paid = append(paid, job)
		}
	}
	return paid, nil
}

// settledAfterRestore returns the set of jobs that a block settles with the sender's verdicts from after the given restore.
// The set is empty if the node cannot read the block.
func settledAfterRestore(c *chain.Chain, height uint64, sender []byte, restoredUs int64) map[string]bool {
	jobs := map[string]bool{}
	b, err := c.At(height)
	if err != nil {
		return jobs
	}
	for i, encoded := range b.Block.GetBlock().GetTransactions() {
		if i >= len(b.Receipts) || b.Receipts[i].GetCode() != ledgerv1.ReceiptCode_RECEIPT_CODE_OK {
			continue
		}
		tx, err := verify.DecodeTransaction(encoded)
		if err != nil || !bytes.Equal(tx.Body.GetSender(), sender) {
			continue
		}
		for _, action := range tx.Body.GetActions() {
			if d := action.GetTaskVerified().GetDecision(); d != nil && offer.RestoredUs(d) == restoredUs {
				jobs[d.GetJob()] = true
			}
		}
	}
	return jobs
}
