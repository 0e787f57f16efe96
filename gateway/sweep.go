package gateway

import (
	"time"

	"github.com/shardy-network/orchestrator/gateway/socket"
	"github.com/shardy-network/orchestrator/gateway/wire"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// sweep is the one clock of all sessions: in the course of a ping interval it visits every shard of the table once,
// pings who is quiet, and ends who was silent too long or owes a payload.
func (g *Gateway) sweep() {
	tick := time.NewTicker(max(g.cfg.PingInterval/tableShards, time.Millisecond))
	defer tick.Stop()
	var scratch []*session
	renewed := time.Now()
	for shard := 0; ; shard = (shard + 1) % tableShards {
		select {
		case <-g.ctx.Done():
			return
		case now := <-tick.C:
			resumedAt, _ := g.lastPause()
			scratch = g.sessions.eachInShard(shard, scratch, func(s *session) { s.checkLiveness(resumedAt) })
			if now.Sub(renewed) >= g.cfg.CommandTimeout {
				renewed = now
				g.renewSharedDeadline()
			}
			if shard == 0 {
				g.limiter.sweep(now)
				g.offlineReceipts.expire(now)
			}
		}
	}
}

// visit looks after a session. Nobody is called silent for the time that we stood still ourselves.
func (s *session) checkLiveness(resumedAt time.Time) {
	cfg := s.gw.cfg
	sinceResume := time.Since(resumedAt)
	silent := min(time.Since(s.conn.Heard()), sinceResume)
	announced := s.in.payloadAnnounced.Load()
	switch {
	case silent > cfg.Silence:
		s.close(wire.Errorf(workerv1.ErrorCode_ERROR_CODE_TIMEOUT, "silent for %s", silent.Round(time.Millisecond)))
	case announced != 0 && min(time.Duration(socket.Clock()-announced), sinceResume) > cfg.PayloadTimeout:
		s.close(wire.Errorf(workerv1.ErrorCode_ERROR_CODE_PAYLOAD_MISSING, "the announced payload did not come within %s", cfg.PayloadTimeout))
	default:
		s.conn.Ping()
	}
}

// paused is what Deps.Paused says.
func (g *Gateway) lastPause() (resumedAt, graceEnd time.Time) {
	if g.deps.Paused == nil {
		return resumedAt, graceEnd
	}
	return g.deps.Paused()
}

// forgives reports whether what workers are late with now may be the doing of a pause of this process.
func (g *Gateway) inPauseGrace() bool {
	_, graceEnd := g.lastPause()
	return time.Now().Before(graceEnd)
}
