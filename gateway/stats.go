package gateway

import (
	"strings"
	"sync/atomic"

	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// counters are what the door saw. They are for people: nothing is decided by them.
type counters struct {
	refused, delivered, stripped, recorded, rejected, stale, replaced, benchmarked, receipts atomic.Uint64
	closed                                                                                   [16]atomic.Uint64 // by error code
}

// Stats is a moment of the door.
type Stats struct {
	Connections int    // upgraded sockets
	Sessions    int    // with a proven key
	Waiting     int    // tasks of workers that are away and may come back: since a restart, or since their connection broke
	Refused     uint64 // before the upgrade
	Delivered   uint64 // tasks sent
	Stripped    uint64
	Recorded    uint64            // results thanked for
	Rejected    uint64            // results refused by the door's checks
	Stale       uint64            // messages about tokens that no longer count
	Replaced    uint64            // sessions whose key connected again
	Tested      uint64            // workers measured
	Receipts    uint64            // signed for recorded results
	Closed      map[string]uint64 // sessions closed by the door, by error code
}

// Stats counts.
func (g *Gateway) Stats() Stats {
	s := Stats{
		Connections: g.limiter.connections(), Sessions: g.sessions.len(), Waiting: g.disconnected.taskCount(),
		Refused: g.count.refused.Load(), Delivered: g.count.delivered.Load(), Stripped: g.count.stripped.Load(),
		Recorded: g.count.recorded.Load(), Rejected: g.count.rejected.Load(), Stale: g.count.stale.Load(),
		Replaced: g.count.replaced.Load(), Tested: g.count.benchmarked.Load(), Receipts: g.count.receipts.Load(), Closed: make(map[string]uint64),
	}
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
