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

// maxPollInterval is the longest time between two polls of the peers' heights, in heartbeats.
const maxPollInterval = 8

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

	pollInterval int // in heartbeats; see poll
	nextPoll     int // the first tick at which a poll is due
}

// run is the engine's goroutine. It supervises instances until ctx is done.
func (e *Engine) run(ctx context.Context) {
	defer close(e.done)
	s := &supervisor{e: e, pollInterval: 1}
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
	target := s.catchUp(ctx)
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

// catchUp pulls missing blocks, and returns the highest height that the chain is known to have reached.
// A validator polls even if no poll is due, because the answer may forbid it to vote. The announced
// blocks come first, because one of them may make this node a validator.
func (s *supervisor) catchUp(ctx context.Context) uint64 {
	e := s.e
	pulled := e.announced.Load()
	e.pull(ctx, pulled)
	if e.failure.Load() != nil || !e.members().has(e.self) && !s.pollIsDue() {
		return pulled
	}
	target := max(s.poll(ctx), e.announced.Load())
	if target > pulled {
		e.pull(ctx, target)
	}
	return target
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
// commit and this node's commit of the same block. While no block arrives, the peers are polled for
// their heights, because announcements may be lost. They are also asked once per heartbeat for a block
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
		if s.pollIsDue() {
			target = max(target, s.poll(ctx))
		}
		target = max(target, s.in.voted.Load())
	}
	confirmed := unchanged && (s.behind || s.ticks%ticksPerHeartbeat == 0)
	s.lastHeight = height
	s.behind = target > height || unchanged && s.behind
	if target > height+1 || target > height && confirmed {
		s.behind = false
		e.pull(ctx, target)
	}
}

func (s *supervisor) pollIsDue() bool { return s.ticks >= s.nextPoll }

// poll asks the peers for the chain's height, and returns 0 if too few answer.
//
// A poll opens a stream to every validator. If the validators are too busy to answer in time, further
// polls only delay their votes, and so prolong the wait for a block that causes the polls. The interval
// therefore doubles after each timeout, and halves after any other poll, down to one heartbeat.
func (s *supervisor) poll(ctx context.Context) uint64 {
	e := s.e
	ctx, cancel := context.WithTimeout(ctx, e.cfg.Heartbeat)
	defer cancel()
	target, err := e.cfg.Puller.Target(ctx)
	if err != nil {
		e.log.Debug("cannot get the chain height from peers", "err", err)
		s.pollInterval = min(2*s.pollInterval, maxPollInterval)
	} else {
		s.pollInterval = max(s.pollInterval/2, 1)
	}
	heartbeats := s.ticks / ticksPerHeartbeat
	s.nextPoll = (heartbeats + s.pollInterval) * ticksPerHeartbeat
	return target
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
