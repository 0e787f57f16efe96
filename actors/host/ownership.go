package host

import "github.com/shardy-network/orchestrator/actors/host/internal/hosterr"

// isOwned reports whether this process owns the shard.
func (s *shard) isOwned() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.owned
}

// isBusy reports whether this process owns the shard, or has released it and is still finishing its
// requests.
func (s *shard) isBusy() bool { return s.isOwned() || !s.canTake() }

// redirect deals with a request that the shard cannot accept. Depending on its kind, the request is
// forwarded to the shard's new owner, dropped or failed. If the host is closing, it fails with
// ErrStopped.
func (s *shard) redirect(req *request) {
	if req.cause != nil {
		s.redirectAfterCause(req)
		return
	}
	h := s.host
	s.mu.Lock()
	mine, closed := s.owned, s.closed
	s.mu.Unlock()
	switch {
	case mine && !closed: // The shard has just been taken.
		s.route(req)
	case !h.clustered() || h.ctx.Err() != nil || mine:
		req.reply(nil, ErrStopped)
	case req.kind == kindTimer: // The new owner arms its own deadlines.
	case req.kind == kindDispatch, req.kind == kindQuery, req.kind == kindPeerInternal, req.kind == kindPeerExternal:
		req.reply(nil, hosterr.ErrMoved)
	default:
		h.member.outbox.Send(s.index, (*outgoingRequest)(req))
	}
}

// release starts to hand the shard over. Its entities finish their queued requests, and no new ones
// are accepted.
func (s *shard) release() {
	s.mu.Lock()
	s.owned = false
	s.mu.Unlock()
	s.close()
}

// drainedChan returns a channel that is closed when a released shard has no entity in memory
// and no append in flight.
func (s *shard) drainedChan() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.drained
}

// canTake reports whether all work from an earlier ownership has ended.
func (s *shard) canTake() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	select {
	case <-s.drained:
		return true
	default:
		return !s.closed
	}
}

// activate makes a shard accept requests after it was taken. No entity from an earlier ownership is
// in memory. If the host is closing, a closed shard stays closed.
func (s *shard) activate() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed && !s.host.health.isClosing() {
		s.closed = false
		s.draining = false
		s.drained = make(chan struct{})
		s.deadlines.restart()
	}
	s.host.commits.openShard(s)
	s.owned = true
}
