package gateway

import (
	"maps"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/gateway/wire"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// Suspend sends all workers to the other members of the cluster, and refuses new sessions until Resume is called. The
// workers keep their tasks. Call it when this process cannot give out work or record results, but other members can.
func (g *Gateway) Suspend(reason string) {
	why := wire.Errorf(workerv1.ErrorCode_ERROR_CODE_UNAVAILABLE, "%s", reason)
	g.suspended.Store(why)
	addresses := g.peerAddresses()
	g.workers.eachSession(func(s *session) {
		// Send the current addresses, because members may have joined since the worker connected.
		if len(addresses) > 0 {
			s.work.requestDrain(reason, addresses)
		}
		s.close(why)
	})
}

// Resume accepts sessions again after Suspend.
func (g *Gateway) Resume() { g.suspended.Store(nil) }

// refusal returns the reason why the gateway currently accepts no sessions, or nil.
func (g *Gateway) refusal() *wire.Error {
	if g.draining.Load() {
		return wire.Errorf(workerv1.ErrorCode_ERROR_CODE_DRAINING, "the orchestrator is closing")
	}
	return g.suspended.Load()
}

// Redirect asks at most n workers to continue, with their tasks, at the gateway with the given WebSocket URL. It
// returns how many it has asked. A worker that is still here after five seconds is told to reconnect, and is not asked
// again for an hour: it may be unable to reach other members. Browser tabs are never asked, because they cannot change
// their server.
func (g *Gateway) Redirect(n int, url string) (asked int) {
	g.unmovable.expire(time.Now())
	g.workers.eachSession(func(s *session) {
		if asked < n && !s.browser && !g.unmovable.has(s.key) && s.redirect(url) {
			asked++
		}
	})
	return asked
}

// redirect asks the worker to move, unless it is being benchmarked or is already draining. It
// reports whether it asked.
func (s *session) redirect(url string) bool {
	s.work.lock()
	working := !s.work.ended && s.work.status.admitted() && !s.work.status.benchmarking && !s.work.status.draining
	s.work.unlock()
	if !working {
		return false
	}
	s.work.status.redirected.Store(true)
	s.work.requestDrain("another member of the cluster has fewer workers", []string{url})
	time.AfterFunc(moveGrace, func() {
		if !s.work.hasEnded() {
			s.gw.unmovable.add(s.key, time.Now().Add(unmovableTTL))
			s.gw.trySpawn(s.reinstate)
		}
	})
	return true
}

const (
	unmovableTTL = time.Hour
	maxUnmovable = 1 << 16
)

// unmovableWorkers is the set of workers that did not move when they were asked to.
type unmovableWorkers struct {
	mu    sync.Mutex
	until map[[32]byte]time.Time // guarded by mu
}

func (x *unmovableWorkers) add(worker [32]byte, until time.Time) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.until == nil {
		x.until = map[[32]byte]time.Time{}
	}
	if len(x.until) < maxUnmovable {
		x.until[worker] = until
	}
}

func (x *unmovableWorkers) has(worker [32]byte) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	_, found := x.until[worker]
	return found
}

func (x *unmovableWorkers) expire(now time.Time) {
	x.mu.Lock()
	defer x.mu.Unlock()
	maps.DeleteFunc(x.until, func(_ [32]byte, until time.Time) bool { return now.After(until) })
}
