package gateway

import (
	"net/netip"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/shardy-network/orchestrator/gateway/wire"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// maxHosts bounds the table of addresses; when it is full only those already in it get in, until the sweep.
const maxHosts = 1 << 16

// guard refuses connections before anything was spent on them.
type connLimiter struct {
	cfg    Config
	global *rate.Limiter

	mu    sync.Mutex
	open  int                         // connections; guarded by mu
	hosts map[netip.Prefix]*hostUsage // guarded by mu
}

// room is what one address prefix has taken.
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

// admit counts a connection in, or says why not. Every admitted one MUST leave.
func (l *connLimiter) acquire(ip netip.Addr, now time.Time) *wire.Error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.open >= l.cfg.MaxConnections {
		return wire.Errorf(workerv1.ErrorCode_ERROR_CODE_UNAVAILABLE, "the orchestrator is full")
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

func (l *connLimiter) release(ip netip.Addr) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.open--
	l.releaseHost(ip)
}

func (l *connLimiter) releaseHost(ip netip.Addr) {
	if ip.IsLoopback() {
		return
	}
	if r := l.hosts[hostPrefix(ip)]; r != nil {
		r.open--
	}
}

// sweep forgets addresses that have nothing open and whose allowance is whole again.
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
