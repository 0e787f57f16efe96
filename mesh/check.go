package mesh

import (
	"context"
	"errors"
	"fmt"

	pubsub "github.com/libp2p/go-libp2p-pubsub"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/shardy-network/orchestrator/actors/ledger/light"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// announceDepth is how many blocks an announcement may be below the local height and still be
// forwarded. A slightly old announcement is still useful to nodes that do not vote, because they
// commit each block later than the validators do.
const announceDepth = 16

// These constants bound the number of transaction and block IDs that are remembered to detect
// duplicates.
const (
	maxRememberedTransactions = 1 << 18
	maxRememberedBlocks       = 1 << 12
)

// gossipChecks validates gossip messages. Each check has one of three results:
//
//   - Accept: the message is delivered and forwarded.
//   - Reject: the message is provably invalid. No honest peer would have forwarded it, so its
//     sender loses score.
//   - Ignore: the message is old, a duplicate or from the future, or this node cannot judge it.
type gossipChecks struct {
	cfg       Config
	self      peer.ID
	queue     *fairQueue
	presences *presenceTable
	txs       *recentIDs // IDs of accepted transactions
	blocks    *recentIDs // hashes of accepted blocks
}

func newGossipChecks(c Config, self peer.ID, t *presenceTable) *gossipChecks {
	return &gossipChecks{
		cfg: c, self: self, presences: t, queue: newFairQueue(c.Checks, max(c.MaxWaiting/4, 1)),
		txs: newRecentIDs(maxRememberedTransactions, c.Remember), blocks: newRecentIDs(maxRememberedBlocks, c.Remember),
	}
}

// decode checks the size and format of a message and stores the decoded value in m.ValidatorData.
// It runs before the topic's own check.
func (c *gossipChecks) decode(_ context.Context, from peer.ID, m *pubsub.Message) (result pubsub.ValidationResult) {
	defer c.recoverPanic(m, from, &result)
	var err error
	switch m.GetTopic() {
	case PresenceTopic:
		m.ValidatorData, err = parsePresence(m.GetData())
	case TransactionsTopic:
		m.ValidatorData, err = parseBatch(m.GetData())
	case AnnounceTopic:
		var a Announcement
		a, err = parseAnnounce(c.cfg.Chain, m.GetData())
		a.From = m.GetFrom().String()
		m.ValidatorData = a
	default:
		err = malformed("unknown topic %q", m.GetTopic())
	}
	return c.classify(m, from, err)
}

// classify maps the error of a check to a validation result.
func (c *gossipChecks) classify(m *pubsub.Message, from peer.ID, err error) pubsub.ValidationResult {
	switch {
	case err == nil:
		return pubsub.ValidationAccept
	case errors.Is(err, ErrNotNow):
		return pubsub.ValidationIgnore
	}
	c.cfg.Logger.Debug("rejected a gossip message", "topic", m.GetTopic(), "from", from, "error", err)
	return pubsub.ValidationReject
}

// recoverPanic is deferred by every check. A panic means that the check did not anticipate the
// message. The message is dropped without a penalty, because its sender may be honest.
func (c *gossipChecks) recoverPanic(m *pubsub.Message, from peer.ID, result *pubsub.ValidationResult) {
	if p := recover(); p != nil {
		c.cfg.Logger.Error("gossip check panicked", "topic", m.GetTopic(), "from", from, "panic", fmt.Sprint(p))
		*result = pubsub.ValidationIgnore
	}
}

// queued returns a validator that waits for a slot in the fair queue and then runs check.
func (c *gossipChecks) queued(check func(context.Context, *pubsub.Message) error) pubsub.ValidatorEx {
	return func(ctx context.Context, from peer.ID, m *pubsub.Message) (result pubsub.ValidationResult) {
		defer c.recoverPanic(m, from, &result)
		if !c.queue.acquire(ctx, from) {
			return pubsub.ValidationIgnore
		}
		defer c.queue.release()
		return c.classify(m, from, check(ctx, m))
	}
}

func (c *gossipChecks) checkPresence(_ context.Context, m *pubsub.Message) error {
	p := m.ValidatorData.(*ledgerv1.Presence)
	author, err := PeerOf(p.Key)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	if author != m.GetFrom() {
		return malformed("presence of %s was published by %s", author, m.GetFrom())
	}
	return c.presences.record(author, p)
}

// checkTransactions checks the transactions of a batch that were not seen before, and leaves only
// the new, valid ones in m.ValidatorData.
func (c *gossipChecks) checkTransactions(ctx context.Context, m *pubsub.Message) error {
	b := m.ValidatorData.(batch)
	var fresh batch
	for i, id := range b.ids {
		if c.txs.has(id) {
			continue
		}
		if err := ctx.Err(); err != nil {
			return fmt.Errorf("%w: %w", ErrNotNow, err)
		}
		err := c.cfg.Ports.CheckTransaction(b.txs[i])
		if errors.Is(err, ErrNotNow) {
			continue
		}
		if err != nil {
			return fmt.Errorf("transaction %d: %w", i, err)
		}
		fresh.txs, fresh.ids = append(fresh.txs, b.txs[i]), append(fresh.ids, id)
	}
	if len(fresh.txs) == 0 && m.ReceivedFrom != c.self { // Submit has already marked local transactions as seen.
		return fmt.Errorf("%w: batch has no new transactions", ErrNotNow)
	}
	for _, id := range fresh.ids {
		c.txs.add(id)
	}
	m.ValidatorData = fresh
	return nil
}

func (c *gossipChecks) checkAnnouncement(_ context.Context, m *pubsub.Message) error {
	a := m.ValidatorData.(Announcement)
	if own := c.cfg.Ports.Height(); a.Header.Height+announceDepth < own {
		return fmt.Errorf("%w: block %d is too far below the local height %d", ErrNotNow, a.Header.Height, own)
	}
	if c.blocks.has(a.Hash) && m.ReceivedFrom != c.self {
		return fmt.Errorf("%w: block was already announced", ErrNotNow)
	}
	set := c.cfg.Ports.Validators()
	if set == nil || set.Version != a.Header.ValidatorsVersion {
		return fmt.Errorf("%w: validator set version %d is not the current one", ErrNotNow, a.Header.ValidatorsVersion)
	}
	if err := light.VerifyCertificate(a.HeaderBytes, set, a.Certificate); err != nil {
		return err
	}
	if !c.blocks.add(a.Hash) && m.ReceivedFrom != c.self {
		return fmt.Errorf("%w: block was already announced", ErrNotNow)
	}
	return nil
}

// forget marks the transactions or the block in a message as unseen, so that a later copy is
// accepted. It is called when pubsub drops an accepted message because the local subscriber is too
// slow.
func (c *gossipChecks) forget(m *pubsub.Message) {
	switch d := m.ValidatorData.(type) {
	case batch:
		for _, id := range d.ids {
			c.txs.forget(id)
		}
	case Announcement:
		c.blocks.forget(seal.Hash(d.Hash))
	}
}
