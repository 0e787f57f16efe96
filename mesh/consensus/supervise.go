package consensus

import (
	"context"
	"errors"
	"fmt"
	"time"

	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// maxFailures is the number of consecutive instance failures at one height that the engine
// tolerates before it fails permanently.
const maxFailures = 5

// maxClaimedLag bounds the number of blocks that are requested on the word of one peer.
const maxClaimedLag = 64

// supervisor decides when this validator votes. It alone starts and stops instances. Its fields are
// owned by the engine's goroutine.
type supervisor struct {
	e  *Engine
	in *instance

	eligibility

	failures int
	failedAt uint64    // height of the last failure
	retryAt  time.Time // no instance starts earlier, so that a passing fault does not use up maxFailures

	ticks      int
	lastHeight uint64 // height at the previous tick
	behind     bool   // at the previous tick, a later block was said to exist
}

// run is the engine's goroutine. It supervises instances until ctx is done.
func (e *Engine) run(ctx context.Context) {
	defer close(e.done)
	s := &supervisor{e: e}
	s.own = e.Height() - min(e.Height(), e.cfg.History.Fetched)
	defer s.stop()
	ticker := time.NewTicker(e.cfg.Heartbeat / ticksPerHeartbeat)
	defer ticker.Stop()
	s.start(ctx)
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-e.wake:
			s.reconcile(ctx)
		case <-ticker.C:
			s.ticks++
			if s.ticks%ticksPerHeartbeat == 0 {
				s.reconcile(ctx)
			}
			s.checkLag(ctx)
		}
	}
}

// reconcile disposes of an instance that has ended, and tries to start one if none is running.
func (s *supervisor) reconcile(ctx context.Context) {
	if s.e.failure.Load() != nil {
		s.stop()
		return
	}
	if in := s.in; in != nil && in.ended() {
		s.stop()
		switch err := in.failure.Load(); {
		case err == nil:
		case errors.Is(*err, errDamaged):
			s.discardVoteLog(*err)
		default:
			s.recordFailure(*err)
		}
	}
	if s.in == nil && !time.Now().Before(s.retryAt) {
		s.start(ctx)
	}
}

// recordFailure counts consecutive failures at the same height, and fails the engine after too
// many.
func (s *supervisor) recordFailure(err error) {
	s.e.log.Error("consensus failed; restarting it from the vote log", "err", err)
	s.retryAt = time.Now().Add(s.e.cfg.Heartbeat)
	if h := s.e.height.Load(); h != s.failedAt {
		s.failures, s.failedAt = 0, h
	}
	if s.failures++; s.failures > maxFailures {
		s.e.failPermanently(fmt.Errorf("%d failures at height %d; last error: %w", s.failures, s.failedAt, err))
	}
}

// start catches up, and then starts an instance if this node is a validator and may vote.
func (s *supervisor) start(ctx context.Context) {
	e := s.e
	if e.failure.Load() != nil {
		return
	}
	target := e.knownHeight(ctx)
	e.pull(ctx, target)
	if e.failure.Load() != nil || ctx.Err() != nil {
		return
	}
	if !s.mayVote(target) {
		e.role.Store(Observer)
		return
	}
	in, err := e.startInstance(ctx)
	switch {
	case errors.Is(err, errAhead): // The missing blocks must be pulled first.
		e.role.Store(Observer)
		return
	case errors.Is(err, errDamaged):
		s.discardVoteLog(err)
		return
	case err != nil:
		e.failPermanently(fmt.Errorf("vote log: %w", err))
		return
	}
	s.in = in
	e.running.Store(in)
	in.wake() // It has missed the transactions and blocks that arrived before it was stored.
	e.role.Store(Validator)
}

func (s *supervisor) stop() {
	if s.in == nil {
		return
	}
	s.e.running.Store(nil)
	s.in.stop()
	s.in = nil
	s.e.restarts.Add(1)
	if s.e.role.Load() == Validator {
		s.e.role.Store(Starting)
	}
}

// checkLag pulls the blocks that a voting validator has missed. The instance then continues at the
// new height. A lag of one block must last for a tick, because it also arises between a peer's
// commit and this node's commit of the same block. While no block arrives, the peers are asked for
// their heights once per heartbeat, because announcements may be lost. They are also asked for a block
// that this validator has voted for. Its certificate may be held only by a validator that the block
// has removed, which sends no more frames and does not count towards the height.
func (s *supervisor) checkLag(ctx context.Context) {
	e := s.e
	if s.in == nil {
		return
	}
	height := e.height.Load()
	unchanged := height == s.lastHeight
	target := max(e.announced.Load(), min(e.claimed.Swap(0), height+maxClaimedLag))
	if unchanged && s.ticks%ticksPerHeartbeat == 0 {
		target = max(target, e.knownHeight(ctx), s.in.voted.Load())
	}
	confirmed := unchanged && (s.behind || s.ticks%ticksPerHeartbeat == 0)
	s.lastHeight = height
	s.behind = target > height || unchanged && s.behind
	if target > height+1 || target > height && confirmed {
		s.behind = false
		e.pull(ctx, target)
	}
}

// knownHeight returns the highest height that the chain is known to have reached.
func (e *Engine) knownHeight(ctx context.Context) uint64 {
	ctx, cancel := context.WithTimeout(ctx, e.cfg.Heartbeat)
	defer cancel()
	t, err := e.cfg.Puller.Target(ctx)
	if err != nil {
		e.log.Debug("cannot get the chain height from peers", "err", err)
	}
	return max(t, e.announced.Load())
}

// pull fetches and commits the blocks that this engine lacks, up to the height target.
func (e *Engine) pull(ctx context.Context, target uint64) {
	from := e.height.Load() + 1
	if target < from {
		return
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	idleTimer := time.AfterFunc(4*e.cfg.Heartbeat, cancel) // Give up if no block arrives for this long.
	defer idleTimer.Stop()
	var fatal error
	err := e.cfg.Puller.Pull(ctx, from, target, func(b *ledgerv1.CertifiedBlock) error {
		err := e.acceptPulled(b)
		if err != nil && !errors.Is(err, ErrBlock) {
			fatal = err
		}
		idleTimer.Reset(4 * e.cfg.Heartbeat)
		return err
	})
	if fatal != nil {
		e.failPermanently(fatal)
	}
	if err != nil {
		e.log.Debug("failed to pull blocks", "from", from, "to", target, "err", err)
	}
}
