package gateway

import (
	"time"

	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/gateway/wire"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// sweep runs the periodic checks for all sessions from one ticker. It visits each shard of the
// worker directory once per ping interval.
func (g *Gateway) sweep() {
	tick := time.NewTicker(max(g.cfg.PingInterval/tableShards, time.Millisecond))
	defer tick.Stop()
	var scratch []*workerEntry
	renewed := time.Now()
	for shard := 0; ; shard = (shard + 1) % tableShards {
		select {
		case <-g.ctx.Done():
			return
		case now := <-tick.C:
			resumedAt, _ := g.lastPause()
			scratch = g.workers.eachInShard(shard, scratch, func(w *workerEntry) {
				if s := w.session.Load(); s != nil {
					s.checkLiveness(resumedAt)
					s.work.updateChunkLimit()
				}
			})
			g.workers.trimLapsed(maxLapsedTasks)
			if now.Sub(renewed) >= g.cfg.CommandTimeout {
				renewed = now
				g.content.renewSharedDeadline()
			}
			if shard == 0 {
				g.limiter.sweep(now)
				g.offlineReceipts.expire(now)
				g.partials.expire(now)
				g.reports.expire(now)
			}
		}
	}
}

// checkLiveness closes the session if the worker has been silent for too long or an announced
// payload has stalled, and pings the worker otherwise. Time before resumedAt, the end of this
// process's last pause, does not count.
func (s *session) checkLiveness(resumedAt time.Time) {
	cfg := s.gw.cfg
	sinceResume := time.Since(resumedAt)
	silent := min(time.Since(s.conn.Heard()), sinceResume)
	uploading, lag := s.in.upload.status(time.Now())
	switch {
	case silent > cfg.Silence:
		s.close(wire.Errorf(workerv1.ErrorCode_ERROR_CODE_TIMEOUT, "the worker sent nothing for %s",
			silent.Round(time.Millisecond)))
	case uploading && min(lag, sinceResume) > cfg.PayloadTimeout:
		s.close(wire.Errorf(workerv1.ErrorCode_ERROR_CODE_PAYLOAD_MISSING,
			"the announced payload is more than %s behind the minimum rate of %d KiB/s",
			cfg.PayloadTimeout, policy.MinTransferRate>>10))
	default:
		s.conn.Ping()
	}
}

// lastPause returns the result of Deps.Paused, or zero times if that is not set.
func (g *Gateway) lastPause() (resumedAt, graceEnd time.Time) {
	if g.deps.Paused == nil {
		return resumedAt, graceEnd
	}
	return g.deps.Paused()
}

// inPauseGrace reports whether a recent pause of this process could explain why a worker is late.
func (g *Gateway) inPauseGrace() bool {
	_, graceEnd := g.lastPause()
	return time.Now().Before(graceEnd)
}
