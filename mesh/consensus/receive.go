package consensus

import (
	"context"
	"errors"
	"fmt"

	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

func (e *Engine) send(to Key, f frame) {
	if !e.cfg.Transport.Send(to, f.encode()) {
		e.dropped.Add(1)
	}
}

// receive handles a frame in the goroutine of the peer that sent it. An error earns the peer a ban.
func (e *Engine) receive(from Key, raw []byte) error {
	f, err := decodeFrame(raw)
	if err != nil {
		return err
	}
	if from == e.self || !e.members().has(from) {
		return nil
	}
	if e.limits.wait(e.ctx, from, len(raw)) != nil {
		return nil // The engine is closing.
	}
	if f.height > e.Height()+1 {
		e.claimed.Store(f.height - 1)
	}
	in := e.running.Load()
	switch {
	case f.kind == frameTxs:
		return e.receiveTxs(from, f)
	case in != nil:
		return in.deliver(from, f)
	case f.kind == frameStatus:
		e.send(from, frame{kind: frameIdle, height: e.Height() + 1})
	}
	return nil
}

// receiveTxs submits a peer's transactions, without waiting for capacity in the pool. A peer may have
// about one block of them pending.
func (e *Engine) receiveTxs(from Key, f frame) error {
	txs, err := decodePayload(f.body)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrFrame, err)
	}
	now, cancel := context.WithCancel(e.ctx)
	cancel()
	for _, tx := range txs {
		if share := e.pending.shareOf(from); share.count >= e.cfg.BatchCount || share.bytes >= e.cfg.BatchBytes {
			return nil
		}
		switch err := e.submit(now, from, tx); {
		case errors.Is(err, ErrRefused) && f.height == e.Height()+1: // At another height, Check may differ.
			return fmt.Errorf("%w: %w", ErrFrame, err)
		case errors.Is(err, ErrRefused), errors.Is(err, ErrFull):
			return nil
		}
	}
	return nil
}

// reportRoundVotes passes on two conflicting votes of one round.
func (e *Engine) reportRoundVotes(p *ledgerv1.RoundVotePair) {
	if e.cfg.OnRoundEquivocation != nil {
		e.cfg.OnRoundEquivocation(p)
	}
}
