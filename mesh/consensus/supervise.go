package consensus

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// maxFailures is the number of consecutive instance failures at one height that the engine
// tolerates before it fails permanently.
const maxFailures = 5

// supervisor decides when this validator votes. It alone starts and stops instances. Its fields are
// owned by the engine's goroutine.
type supervisor struct {
	e  *Engine
	in *instance

	voteLogChecked bool   // whether checkVoteLog has run
	restored       bool   // the key comes from a backup without a vote log, and has not voted since
	minHeight      uint64 // after losing the vote log, do not vote until this height is final
	lastHeight     uint64 // height at the previous lag check
	behind         int    // consecutive checks in which the chain was ahead and this node made no progress
	startedAt      time.Time
	failures       int
	failedAt       uint64 // height of the last failure
	offeredAt      time.Time
}

// run is the engine's goroutine. It supervises instances until ctx is done.
func (e *Engine) run(ctx context.Context) {
	defer close(e.done)
	s := &supervisor{e: e}
	defer s.stop()
	interval := e.cfg.Heartbeat / checksPerHeartbeat
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	s.start(ctx)
	for n := 1; ctx.Err() == nil; n++ {
		select {
		case <-ctx.Done():
			return
		case <-e.wake:
			s.reconcile(ctx)
		case <-ticker.C:
			// One further check confirms lag that was first seen at the end of the period.
			fresh := s.in != nil && time.Since(s.startedAt) < freshFor*e.cfg.Heartbeat+interval
			if n%checksPerHeartbeat == 0 || fresh {
				s.reconcile(ctx)
				s.checkLag(ctx)
			}
		}
	}
}

// The supervisor checks an instance for lag once per heartbeat, and checksPerHeartbeat times as
// often while the instance is new. A new instance may have missed the last blocks before a leader
// failed, and until it catches up, it does not count towards the quorum that the next leader needs.
const (
	checksPerHeartbeat = 4
	freshFor           = 3 // heartbeats for which an instance counts as new
)

// reconcile stops an instance that has failed or is outdated, and tries to start one if none is
// running.
func (s *supervisor) reconcile(ctx context.Context) {
	if s.e.failure.Load() != nil {
		s.stop()
		return
	}
	if s.in != nil {
		err := s.in.failure.Load()
		switch {
		case err != nil:
			s.stop()
			s.recordFailure(*err)
		case s.in.outdated():
			s.e.log.Info("the validator set has changed", "validator", s.e.members().has(s.e.self))
			s.stop()
		}
	}
	if s.in == nil {
		s.start(ctx)
	}
}

// recordFailure counts consecutive failures at the same height, and fails the engine after too
// many.
func (s *supervisor) recordFailure(err error) {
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
	target := e.pull(ctx)
	if e.failure.Load() != nil || ctx.Err() != nil {
		return
	}
	s.checkVoteLog(target)
	m := e.members()
	if !m.has(e.self) || (len(m.nodes) > 1 || s.restored) && e.height.Load() < s.minHeight {
		e.role.Store(Observer)
		return
	}
	in, err := e.startInstance(ctx)
	switch {
	case errors.Is(err, errAhead): // The missing blocks must be pulled first.
		e.role.Store(Observer)
		return
	case errors.Is(err, errStart):
		e.failPermanently(err)
		return
	case err != nil:
		s.discardVoteLog(err)
		return
	}
	s.in, s.restored = in, false
	s.behind, s.lastHeight, s.startedAt = 0, e.height.Load(), time.Now()
	e.running.Store(in)
	e.role.Store(Validator)
	s.offer(in)
}

// checkVoteLog handles a missing vote log, once, when the engine starts. Either this key has never
// voted, or its last votes are lost and a new vote might contradict them. In both cases, voting is
// safe once a block beyond the current height is final, so checkVoteLog sets minHeight to that
// block. A node that becomes a validator while the engine runs need not wait.
func (s *supervisor) checkVoteLog(target uint64) {
	if s.voteLogChecked {
		return
	}
	h := max(s.e.height.Load(), target)
	lost := !s.e.cfg.FreshLog && !hasVoteLog(s.e.cfg.Dir)
	s.restored = lost && s.e.cfg.Restored
	if h == 0 && s.restored { // The check is repeated until a peer has shown the chain.
		if s.minHeight == 0 {
			s.e.log.Warn("restored without a vote log; not voting until peers have supplied the chain, or --mesh-fresh-log is given")
		}
		s.minHeight = math.MaxUint64
		return
	}
	s.voteLogChecked = true
	if h == 0 || !lost {
		return
	}
	s.minHeight = h + 1
	if s.restored {
		s.e.log.Warn("restored without a vote log; not voting until another block is final. "+
			"A ledger's only validator needs --mesh-fresh-log once it has every block", "height", s.minHeight)
		return
	}
	s.e.log.Warn("vote log is missing; not voting until another block is final", "height", s.minHeight)
}

// discardVoteLog moves an unreadable vote log aside and treats it as lost.
func (s *supervisor) discardVoteLog(err error) {
	e := s.e
	e.role.Store(Observer)
	if moveErr := moveVoteLogAside(e.cfg.Dir); moveErr != nil {
		e.failPermanently(errors.Join(err, moveErr))
		return
	}
	e.log.Error("vote log is unreadable and was moved aside", "err", err)
	s.minHeight = max(e.height.Load(), e.announced.Load()) + 1
}

func (s *supervisor) stop() {
	if s.in == nil {
		return
	}
	s.e.running.Store(nil)
	if err := s.in.stop(); err != nil {
		s.e.failPermanently(err)
	}
	s.in = nil
	s.e.restarts.Add(1)
	if s.e.role.Load() == Validator {
		s.e.role.Store(Starting)
	}
}

// offer adds all pending transactions to the pool of the instance's SmartBFT.
func (s *supervisor) offer(in *instance) {
	s.offeredAt = time.Now()
	in.offerAll(s.e.pending.between(0, s.e.pending.last()))
}

// checkLag restarts the instance if the chain advances without it. SmartBFT detects most such
// cases. It misses a gap of exactly one block on an idle chain, and some gaps that arise while the
// process is paused. One check is not enough, because it may fall between a peer's commit and this
// node's commit of the same block.
func (s *supervisor) checkLag(ctx context.Context) {
	e := s.e
	if s.in == nil {
		return
	}
	if time.Since(s.offeredAt) > 10*e.cfg.Heartbeat {
		s.offer(s.in)
	}
	h := e.height.Load()
	if h != s.lastHeight {
		s.lastHeight, s.behind = h, 0
		return
	}
	if e.knownHeight(ctx) <= h || e.height.Load() != h { // Asking the peers takes time.
		s.behind = 0
		return
	}
	s.behind++
	if s.behind < 2 {
		return
	}
	e.log.Info("behind the chain; restarting consensus", "height", h)
	s.stop()
	s.start(ctx)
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

// pull fetches and commits the blocks that this engine lacks. It returns the chain's known height.
func (e *Engine) pull(ctx context.Context) uint64 {
	target := e.knownHeight(ctx)
	from := e.height.Load() + 1
	if target < from {
		return target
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
	return target
}
