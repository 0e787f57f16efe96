package agent

import (
	"context"
	"slices"
	"time"
)

// move leaves an orchestrator that has asked for it, as soon as another one answers. It tries the suggested WebSocket URLs
// first. The worker keeps its tasks.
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
				s.agent.cfg.Log.Debug("another orchestrator does not answer", "server", addr.base, "cause", err)
				continue
			}
			s.awaitReceipts(sessionCtx)
			if ctx.Err() != nil || sessionCtx.Err() != nil { // the agent stops, or the session ended by itself
				_ = next.conn.Close()
				return
			}
			s.agent.gateways.markConnected(addr)
			s.moved.Store(next)
			_ = s.conn.Close() // without a goodbye: that would be one for the tasks too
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

// preferring moves the servers that the WebSocket URLs name to the front of the list.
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
