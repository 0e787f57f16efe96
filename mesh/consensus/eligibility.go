package consensus

import (
	"errors"
	"math"
)

// eligibility decides whether a validator may vote although its vote log is missing.
type eligibility struct {
	voteLogChecked bool   // whether checkVoteLog has run
	restored       bool   // the key comes from a backup without a vote log, and has not voted since
	minHeight      uint64 // after losing the vote log, do not vote until this height is final
}

// mayVote reports whether this key may vote on the next block. The chain is known to have reached
// the height target.
func (s *supervisor) mayVote(target uint64) bool {
	s.checkVoteLog(target)
	m := s.e.members()
	if !m.has(s.e.self) {
		return false
	}
	return len(m.keys) == 1 && !s.restored || s.e.height.Load() >= s.minHeight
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
