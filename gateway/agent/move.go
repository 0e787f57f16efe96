package agent

import (
	"context"
	"slices"
	"time"
)

// move leaves an orchestrator that has asked for it, as soon as another one answers. It tries the suggested WebSocket URLs
// first. The worker keeps its tasks.
func (s *session) move(ctx, life context.Context, suggested []string) {
	for failures := 0; ; failures++ {
		for _, at := range preferring(s.agent.doors.others(), suggested) {
			next, err := s.agent.connect(life, at)
			if err == nil {
				next.conn.SetReadDeadline(time.Now().Add(dialTimeout))
				if err = next.introduce(); err != nil {
					_ = next.conn.Close()
				}
			}
			if err != nil {
				s.agent.cfg.Log.Debug("another orchestrator does not answer", "server", at.base, "cause", err)
				continue
			}
			s.awaitReceipts(life)
			if ctx.Err() != nil || life.Err() != nil { // the agent stops, or the session ended by itself
				_ = next.conn.Close()
				return
			}
			s.agent.doors.stay(at)
			s.moved.Store(next)
			_ = s.conn.Close() // without a goodbye: that would be one for the tasks too
			return
		}
		select {
		case <-life.Done():
			return
		case <-ctx.Done():
			return
		case <-time.After(s.agent.pause(failures, nil)):
		}
	}
}

// preferring moves the servers that the WebSocket URLs name to the front of the list.
func preferring(servers []door, urls []string) []door {
	var first, rest []door
	for _, server := range servers {
		if slices.ContainsFunc(urls, func(url string) bool { base, _ := baseOf(url, false); return base == server.base }) {
			first = append(first, server)
		} else {
			rest = append(rest, server)
		}
	}
	return append(first, rest...)
}
