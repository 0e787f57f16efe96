package mesh

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// Submit checks a transaction and queues it for gossip. It is sent in one batch with other
// transactions that arrive within Config.Linger. A transaction that was recently received or
// submitted is not sent again.
//
// Submit does not block: it returns ErrBusy if the queue is full. The transaction is not delivered
// to this orchestrator's own Ports.Transactions. Transactions that are still queued at Close are
// lost.
func (m *Mesh) Submit(tx []byte) error {
	if m.cfg.Ports.CheckTransaction == nil {
		return ErrOff
	}
	id, err := transactionID(tx)
	if err != nil {
		return err
	}
	if m.checks.txs.has(id) {
		return nil
	}
	if err := m.cfg.Ports.CheckTransaction(tx); err != nil {
		return fmt.Errorf("mesh: submit: %w", err)
	}
	select {
	case <-m.closing:
		return ErrClosed
	default:
	}
	select {
	case m.outgoing <- tx:
		m.checks.txs.add(id)
		return nil
	default:
		return ErrBusy
	}
}

// HasTransactionPeers reports whether any peer has subscribed to transactions. A peer does so only
// some time after it has connected, and misses the transactions that are published before then.
func (m *Mesh) HasTransactionPeers() bool {
	topic, ok := m.gossip.topics[TransactionsTopic]
	return ok && len(topic.ListPeers()) > 0
}

// PublishTransactions gossips transactions immediately, with at most MaxBatch in each message.
func (m *Mesh) PublishTransactions(ctx context.Context, txs [][]byte) error {
	if m.cfg.Ports.CheckTransaction == nil {
		return ErrOff
	}
	for len(txs) > 0 {
		n, size := 0, 0
		for n < len(txs) && n < MaxBatch && (n == 0 || size+len(txs[n])+8 <= m.cfg.MaxMessage/2) {
			size += len(txs[n]) + 8
			n++
		}
		b, err := proto.Marshal(&ledgerv1.TransactionBatch{Transactions: txs[:n]})
		if err != nil {
			return fmt.Errorf("mesh: batch: %w", err)
		}
		if err := m.gossip.publish(ctx, TransactionsTopic, b); err != nil {
			return err
		}
		txs = txs[n:]
	}
	return nil
}

// batchLoop publishes the transactions that Submit has queued. It sends a batch when the batch is
// full or when its first transaction has waited for Config.Linger.
func (m *Mesh) batchLoop(ctx context.Context) {
	linger := time.NewTimer(0)
	<-linger.C
	defer linger.Stop()
	for {
		var txs [][]byte
		select {
		case tx := <-m.outgoing:
			txs = append(txs, tx)
		case <-ctx.Done():
			return
		}
		linger.Reset(m.cfg.Linger)
		size, expired := len(txs[0]), false
		for len(txs) < MaxBatch && size < m.cfg.MaxMessage/2 && !expired {
			select {
			case tx := <-m.outgoing:
				txs = append(txs, tx)
				size += len(tx)
			case <-linger.C:
				expired = true
			case <-ctx.Done():
				return
			}
		}
		if !expired {
			linger.Stop()
		}
		if err := m.PublishTransactions(ctx, txs); err != nil && ctx.Err() == nil {
			m.cfg.Logger.Warn("failed to publish transactions", "count", len(txs), "error", err)
		}
	}
}

// PublishAnnounce announces a block that this orchestrator has committed.
func (m *Mesh) PublishAnnounce(ctx context.Context, header, certificate []byte) error {
	if m.cfg.Ports.Validators == nil {
		return ErrOff
	}
	b, err := proto.Marshal(&ledgerv1.BlockAnnounce{Header: header, Certificate: certificate})
	if err != nil {
		return fmt.Errorf("mesh: announcement: %w", err)
	}
	return m.gossip.publish(ctx, AnnounceTopic, b)
}
