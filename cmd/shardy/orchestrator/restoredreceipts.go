package orchestrator

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"golang.org/x/time/rate"

	"github.com/shardy-network/orchestrator/actors/cluster"
	"github.com/shardy-network/orchestrator/actors/ledger/offer"
	"github.com/shardy-network/orchestrator/events/blobs"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/mesh/chain"
	"github.com/shardy-network/orchestrator/mesh/verify"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// This file implements gateway.Deps.PaidBeforeRestore. Only a ledger node whose chain extends beyond the restore can
// tell which jobs were paid before it. The log cannot, because a client may submit a lost job again under the same id.
//
// A job that the node finds paid is always withheld. The lack of an answer withholds receipts only for
// restoreHoldPeriod, and only while the deployment has a ledger. A node that does not settle, or is of an earlier
// release, withholds nothing.

const (
	// restoreHoldPeriod is the time after a restore in which receipts wait for an answer from the ledger node. By
	// default, a busy ledger forgets a paid job after that time, and an accusation is then no longer possible.
	restoreHoldPeriod = 72 * time.Hour
	// findPaidRules is the first rules version whose members answer FindPaid.
	findPaidRules = 8
	// ledgerRestoredMarker is the file in a cluster's blob store that names the last restore after which ledgerMarker
	// was written again.
	ledgerRestoredMarker = "ledger-restored"
)

var (
	errNoLedgerNode = errors.New("this orchestrator runs without --mesh; " +
		"if it has left its ledger for good, remove mesh/chain from its data directory")
	errNoLedgerMember = errors.New("the member with --mesh is unavailable; " +
		"if the cluster has left its ledger for good, remove the file " + ledgerMarker + " from its blob store")
	errChainBehind = errors.New("the ledger node is catching up, or has no block from after the restore")
)

// recentlyRestored reports whether the log was restored within restoreHoldPeriod.
func (s *stores) recentlyRestored() bool {
	return s.restored != nil && time.Since(s.restored.At) < restoreHoldPeriod
}

// needsPaidCheck reports whether this process may have to withhold a receipt.
func (o *Orchestrator) needsPaidCheck() bool {
	if o.storage.restored == nil || o.ledger.observes() {
		return false
	}
	return o.ledger.node != nil || o.cluster != nil || o.storage.recentlyRestored() && o.ledger.hasChain()
}

// observes reports whether this process follows a ledger without settling on it.
func (l *sharedLedger) observes() bool {
	return l.cfg.Mesh != nil && l.cfg.Mesh.Observe
}

// hasChain reports whether the data directory may have a chain, even if this process runs without a ledger node.
func (l *sharedLedger) hasChain() bool {
	if l.node != nil || l.cfg.DataDir == "" {
		return l.node != nil
	}
	_, err := os.Stat(l.meshDir("chain"))
	return !errors.Is(err, fs.ErrNotExist)
}

// paidCheck finds the jobs whose receipts are withheld. It is not safe for concurrent use.
type paidCheck struct {
	o *Orchestrator

	reread  rate.Sometimes // limits the reads of ledgerMarker
	missing error          // the last result of missingMember
}

func newPaidCheck(o *Orchestrator) *paidCheck {
	return &paidCheck{o: o, reread: rate.Sometimes{Interval: time.Second}}
}

// find implements gateway.Deps.PaidBeforeRestore.
func (c *paidCheck) find(ctx context.Context, jobs []string) (paid []string, err error) {
	paid, err = c.ask(ctx, jobs)
	if err != nil && ctx.Err() == nil && !c.o.storage.recentlyRestored() {
		return nil, nil
	}
	return paid, err
}

// ask asks the ledger node, which may run in another member of the cluster.
func (c *paidCheck) ask(ctx context.Context, jobs []string) (paid []string, err error) {
	o := c.o
	if o.ledger.node != nil {
		return o.ledger.paidBeforeRestore(ctx, jobs)
	}
	if o.cluster == nil {
		if o.ledger.hasChain() {
			return nil, errNoLedgerNode
		}
		return nil, nil
	}
	if peer := c.ledgerPeer(); peer != nil {
		return askLedgerPeer(ctx, peer, jobs, o.host.PaidBeforeRestoreAt)
	}
	if !o.storage.recentlyRestored() {
		return nil, nil // The failure would be ignored, so the blob store need not be read.
	}
	c.reread.Do(func() { c.missing = c.missingMember(ctx) })
	return nil, c.missing
}

// ledgerPeer returns the other member that has the ledger node, or nil if there is none that is likely to answer. A
// process that has left the cluster may receive no heartbeats, and so relies on the list of members.
func (c *paidCheck) ledgerPeer() *eventv1.MemberJoined {
	member := c.o.cluster.member
	s, _ := member.List()
	for _, m := range s.Members {
		if m.Seat.GetLedger() && (c.o.draining.Load() || member.Peers()[m.Node].Heard) {
			return m.Seat
		}
	}
	return nil
}

// askLedgerPeer sends a question to the member with the ledger node, unless that is of a release that would ignore it.
func askLedgerPeer(
	ctx context.Context, peer *eventv1.MemberJoined, jobs []string,
	send func(ctx context.Context, address string, jobs []string) ([]string, error),
) (paid []string, err error) {
	if peer.GetRules() < findPaidRules {
		return nil, nil
	}
	return send(ctx, peer.GetPeerId(), jobs)
}

// missingMember returns the reason to wait for a member with a ledger node, or nil if the cluster has no ledger.
func (c *paidCheck) missingMember(ctx context.Context) error {
	has, err := c.o.hasLedger(ctx)
	if has {
		return errNoLedgerMember
	}
	return err
}

// restoreLedgerMarker writes ledgerMarker, which a restored blob store lacks, if the cluster has had a ledger. It does
// so once for each restore, so that a later absence of the marker means that an operator has removed it.
func (o *Orchestrator) restoreLedgerMarker(ctx context.Context) error {
	if o.cluster == nil || !o.storage.recentlyRestored() {
		return nil
	}
	restore := fmt.Appendf(nil, "%d\n", o.storage.restored.At.UnixMicro())
	last, err := o.storage.blobs.ReadMarker(ctx, ledgerRestoredMarker)
	if err != nil && !errors.Is(err, blobs.ErrNotFound) {
		return fmt.Errorf("read %s in the blob store: %w", ledgerRestoredMarker, err)
	}
	if bytes.Equal(last, restore) {
		return nil
	}
	had, err := o.storage.hadLedgerMember(ctx)
	if err != nil {
		return fmt.Errorf("read cluster members: %w", err)
	}
	if !had && !o.ledger.hasChain() {
		return nil
	}
	if err := o.ledger.markLedger(ctx); err != nil {
		return err
	}
	if err := o.storage.blobs.WriteMarker(ctx, ledgerRestoredMarker, restore); err != nil {
		return fmt.Errorf("write %s to the blob store: %w", ledgerRestoredMarker, err)
	}
	return nil
}

// hadLedgerMember reports whether any member in the log's history has joined with a ledger node.
func (s *stores) hadLedgerMember(ctx context.Context) (had bool, err error) {
	err = logread.Optional(s.log, cluster.Address.Stream()).CatchUp(ctx, 0, func(e logread.Entry) error {
		if joined, ok := e.Fact.(*eventv1.MemberJoined); ok && joined.GetLedger() {
			had = true
		}
		return nil
	})
	return had, err
}

// paidBeforeRestore returns those of the jobs that the ledger has settled alone, except for those that it is known to
// have settled with a verdict from after the log's last restore.
func (l *sharedLedger) paidBeforeRestore(ctx context.Context, jobs []string) (paid []string, err error) {
	if l.node == nil {
		return nil, errNoLedgerNode
	}
	if l.storage.restored == nil || l.observes() {
		return nil, nil
	}
	restoredUs := l.storage.restored.At.UnixMicro()
	// A node that has not reached its peers does not know that it is behind, so the time of its last block counts too.
	state := l.node.Chain().State()
	// After restoreHoldPeriod it answers from the blocks that it has, so that other members do not wait for a timeout.
	if l.storage.recentlyRestored() && (state.TimeUs() < restoredUs || l.catchingUp()) {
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
