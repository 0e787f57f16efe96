package gateway

import (
	"time"

	"github.com/shardy-network/orchestrator/gateway/socket"
	"github.com/shardy-network/orchestrator/gateway/wire"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// sweep is the one clock of all sessions: in the course of a ping interval it visits every shard of the table once,
// pings who is quiet, and ends who was silent too long or owes a payload.
func (d *Gateway) sweep() {
	tick := time.NewTicker(max(d.cfg.PingInterval/tableShards, time.Millisecond))
	defer tick.Stop()
	var scratch []*session
	renewed := time.Now()
	for shard := 0; ; shard = (shard + 1) % tableShards {
		select {
		case <-d.ctx.Done():
			return
		case now := <-tick.C:
			woke, _ := d.paused()
			scratch = d.table.eachOf(shard, scratch, func(s *session) { s.visit(woke) })
			if now.Sub(renewed) >= d.cfg.CommandTimeout {
				renewed = now
				d.renew()
			}
			if shard == 0 {
				d.guard.sweep(now)
				d.arrears.forget(now)
			}
		}
	}
}

// visit looks after a session. Nobody is called silent for the time that we stood still ourselves.
func (s *session) visit(woke time.Time) {
	cfg := s.door.cfg
	still := time.Since(woke)
	silent := min(time.Since(s.conn.Heard()), still)
	owed := s.awaiting.Load()
	switch {
	case silent > cfg.Silence:
		s.close(wire.Errorf(workerv1.ErrorCode_ERROR_CODE_TIMEOUT, "silent for %s", silent.Round(time.Millisecond)))
	case owed != 0 && min(time.Duration(socket.Clock()-owed), still) > cfg.PayloadTimeout:
		s.close(wire.Errorf(workerv1.ErrorCode_ERROR_CODE_PAYLOAD_MISSING, "the announced payload did not come within %s", cfg.PayloadTimeout))
	default:
		s.conn.Ping()
	}
}

// paused is what Deps.Paused says.
func (d *Gateway) paused() (woke, forgiven time.Time) {
	if d.deps.Paused == nil {
		return woke, forgiven
	}
	return d.deps.Paused()
}

// forgives reports whether what workers are late with now may be the doing of a pause of this process.
func (d *Gateway) forgives() bool {
	_, forgiven := d.paused()
	return time.Now().Before(forgiven)
}
