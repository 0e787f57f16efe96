package host

import "github.com/shardy-network/orchestrator/actors/host/internal/hosterr"

// isMine reports whether this process has the shard.
func (s *shard) isOwned() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.owned
}

// isBusy reports whether this process has the shard, or still writes what it had begun.
func (s *shard) isBusy() bool { return s.isOwned() || !s.canTake() }

// refuse hands an order back that the shard cannot take: to the process that has it now, or to its sender when the host
// closes.
func (s *shard) redirect(req *request) {
	h := s.host
	s.mu.Lock()
	mine, closed := s.owned, s.closed
	s.mu.Unlock()
	switch {
	case mine && !closed: // since a moment ago
		s.route(req)
	case !h.mode.clustered() || h.ctx.Err() != nil || mine:
		req.reply(nil, ErrStopped)
	case req.kind == kindTimer: // the new owner has its own deadlines
	case req.kind == kindDispatch, req.kind == kindJobContext, req.kind == kindPeerInternal, req.kind == kindPeerExternal:
		req.reply(nil, hosterr.ErrMoved)
	default:
		h.member.outbox.Send(s.index, (*outgoingRequest)(req))
	}
}

// release begins to hand the shard over: its entities finish what they have, and nothing else is decided here.
func (s *shard) release() {
	s.mu.Lock()
	s.owned = false
	s.mu.Unlock()
	s.close()
}

// empty is closed when nothing of a released shard is in memory any more.
func (s *shard) drainedChan() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.drained
}

// mayTake reports whether nothing of an earlier ownership is under way any more.
func (s *shard) canTake() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.closed || len(s.children) == 0
}

// own opens the shard after it was taken. Nothing of the time before is in memory.
func (s *shard) activate() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		s.closed, s.drained = false, make(chan struct{})
		s.deadlines.restart()
	}
	s.owned = true
}
