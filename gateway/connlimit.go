package gateway

import (
	"net/netip"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/shardy-network/orchestrator/gateway/wire"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// maxHosts limits the number of address prefixes that a connLimiter tracks. At the limit,
// connections from new addresses are refused until connLimiter.sweep removes idle entries.
const maxHosts = 1 << 16

// connLimiter enforces the limits on connections and handshakes before any resources are spent on a
// request.
type connLimiter struct {
	cfg    Config
	global *rate.Limiter

	mu    sync.Mutex
	open  int                         // number of connections; guarded by mu
	hosts map[netip.Prefix]*hostUsage // guarded by mu
}

// hostUsage tracks the connections and handshake rate of one address prefix.
type hostUsage struct {
	open     int
	limiter  *rate.Limiter
	lastSeen time.Time
}

func newConnLimiter(cfg Config) *connLimiter {
	return &connLimiter{
		cfg:    cfg,
		global: rate.NewLimiter(rate.Limit(cfg.HandshakesPerSecond), cfg.HandshakeBurst),
		hosts:  make(map[netip.Prefix]*hostUsage),
	}
}

// acquire counts a new connection, or returns the reason for refusing it. Each successful call MUST
// be followed by a call to release.
func (l *connLimiter) acquire(ip netip.Addr, now time.Time) *wire.Error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.open >= l.cfg.MaxConnections {
		return wire.Errorf(workerv1.ErrorCode_ERROR_CODE_UNAVAILABLE, "the orchestrator has reached its connection limit")
	}
	if !ip.IsLoopback() {
		if err := l.acquireHost(hostPrefix(ip), now); err != nil {
			return err
		}
	}
	if !l.global.AllowN(now, 1) {
		l.releaseHost(ip)
		return wire.Errorf(workerv1.ErrorCode_ERROR_CODE_RATE, "too many handshakes")
	}
	l.open++
	return nil
}

func (l *connLimiter) acquireHost(h netip.Prefix, now time.Time) *wire.Error {
	r := l.hosts[h]
	if r == nil {
		if len(l.hosts) >= maxHosts {
			return wire.Errorf(workerv1.ErrorCode_ERROR_CODE_RATE, "too many addresses at once")
		}
		r = &hostUsage{limiter: rate.NewLimiter(rate.Limit(l.cfg.HandshakesPerIPPerSecond), l.cfg.HandshakeBurstPerIP)}
		l.hosts[h] = r
	}
	r.lastSeen = now
	if r.open >= l.cfg.MaxConnectionsPerIP {
		return wire.Errorf(workerv1.ErrorCode_ERROR_CODE_RATE, "too many connections from this address")
	}
	if !r.limiter.AllowN(now, 1) {
		return wire.Errorf(workerv1.ErrorCode_ERROR_CODE_RATE, "too many handshakes from this address")
	}
	r.open++
	return nil
}

// exempt stops counting a connection against its address, because it belongs to a member of a pool.
func (l *connLimiter) exempt(ip netip.Addr) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.releaseHost(ip)
}

// release ends a connection. exempt reports whether exempt was called for it.
func (l *connLimiter) release(ip netip.Addr, exempt bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.open--
	if !exempt {
		l.releaseHost(ip)
	}
}

func (l *connLimiter) releaseHost(ip netip.Addr) {
	if ip.IsLoopback() {
		return
	}
	if r := l.hosts[hostPrefix(ip)]; r != nil {
		r.open--
	}
}

// sweep removes hosts that have no connections and have made no attempt for a minute, which gives
// their rate limiters time to refill.
func (l *connLimiter) sweep(now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for h, r := range l.hosts {
		if r.open == 0 && now.Sub(r.lastSeen) > time.Minute {
			delete(l.hosts, h)
		}
	}
}

func (l *connLimiter) connections() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.open
}
