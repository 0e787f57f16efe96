package gateway

import (
	"strings"
	"sync/atomic"

	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// counters holds the values for Stats. They are informational and affect no decision.
type counters struct {
	refused, delivered, recorded, rejected, stale, replaced, benchmarked, receipts atomic.Uint64
	// indexed by error code
	closed [16]atomic.Uint64
}

// Stats is a snapshot of a gateway's gauges and counters.
type Stats struct {
	Connections int               // open WebSocket connections
	Sessions    int               // connections whose worker has authenticated
	Waiting     int               // tasks of workers that may still reconnect after a restart or a broken connection
	Refused     uint64            // requests refused before the upgrade
	Delivered   uint64            // tasks sent
	Stripped    uint64            // tasks taken from workers so that they can be reassigned
	Recorded    uint64            // results recorded and acknowledged
	Rejected    uint64            // results that failed the gateway's checks
	Stale       uint64            // messages about tokens that are no longer valid
	Replaced    uint64            // sessions replaced by a new session with the same key
	Tested      uint64            // benchmarks started
	Receipts    uint64            // receipts signed for recorded results
	Closed      map[string]uint64 // sessions closed by the gateway, by error code

	PayloadMemory  uint64 // bytes of Config.MaxBytesInFlight that are in use
	PayloadFiles   uint64 // bytes of Config.MaxTempBytes that are in use
	DroppedUploads uint64 // uploads that were dropped for lack of space
}

// Stats returns the current statistics.
func (g *Gateway) Stats() Stats {
	s := Stats{
		Connections: g.limiter.connections(),
		Sessions:    int(g.workers.sessions.Load()),
		Waiting:     int(g.workers.awaited.Load()),
		Refused:     g.count.refused.Load(),
		Delivered:   g.count.delivered.Load(),
		Stripped:    g.commands.stripped.Load(),
		Recorded:    g.count.recorded.Load(),
		Rejected:    g.count.rejected.Load(),
		Stale:       g.count.stale.Load(),
		Replaced:    g.count.replaced.Load(),
		Tested:      g.count.benchmarked.Load(),
		Receipts:    g.count.receipts.Load(),
		Closed:      make(map[string]uint64),
	}
	s.PayloadMemory = g.budget.used()
	s.PayloadFiles, s.DroppedUploads = g.spool.Usage()
	for code := range g.count.closed {
		if n := g.count.closed[code].Load(); n > 0 {
			s.Closed[codeName(code)] = n
		}
	}
	return s
}

func codeName(code int) string {
	return strings.TrimPrefix(workerv1.ErrorCode(code).String(), "ERROR_CODE_")
}
