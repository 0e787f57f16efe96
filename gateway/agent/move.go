package agent

import (
	"context"
	"slices"
	"time"
)

// move handles an orchestrator's request to reconnect elsewhere. It closes this session as soon as
// another orchestrator answers, and tries the suggested WebSocket URLs first. The worker keeps its
// tasks.
func (s *session) move(ctx, sessionCtx context.Context, suggested []string) {
	for failures := 0; ; failures++ {
		for _, addr := range suggestedFirst(s.agent.gateways.others(), suggested) {
			next, err := s.agent.connect(sessionCtx, addr)
			if err == nil {
				next.conn.SetReadDeadline(time.Now().Add(dialTimeout))
				if err = next.sendHello(); err != nil {
					_ = next.conn.Close()
				}
			}
			if err != nil {
				s.agent.cfg.Log.Debug("cannot connect to another orchestrator", "server", addr.base, "cause", err)
				continue
			}
			s.awaitReceipts(sessionCtx)
			if ctx.Err() != nil || sessionCtx.Err() != nil { // the agent is stopping, or the session has already ended
				_ = next.conn.Close()
				return
			}
			s.agent.gateways.markConnected(addr)
			s.moved.Store(next)
			// A close frame would make the orchestrator reassign the worker's tasks at once, so
			// none is sent.
			_ = s.conn.Close()
			return
		}
		select {
		case <-sessionCtx.Done():
			return
		case <-ctx.Done():
			return
		case <-time.After(s.agent.backoff(failures, nil)):
		}
	}
}

// suggestedFirst moves the servers that match the WebSocket URLs to the front of the list.
func suggestedFirst(servers []gatewayAddr, urls []string) []gatewayAddr {
	var first, rest []gatewayAddr
	for _, server := range servers {
		if slices.ContainsFunc(urls, func(url string) bool { base, _ := baseURL(url, false); return base == server.base }) {
			first = append(first, server)
		} else {
			rest = append(rest, server)
		}
	}
	return append(first, rest...)
}
