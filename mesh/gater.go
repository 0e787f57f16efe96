package mesh

import (
	"maps"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p/core/control"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"
	"golang.org/x/time/rate"
)

// maxLimitedAddresses bounds the number of IP addresses with a connection rate limiter.
const maxLimitedAddresses = 8_192

// connGater is the host's connection gater. It decides which peers and addresses may connect.
type connGater struct {
	private, publicOnly bool
	allow               map[peer.ID]bool // immutable
	isValidator         func(peer.ID) bool
	dials, burst        int
	refused             atomic.Int64
	accepted            atomic.Bool // whether a peer has ever connected to this host

	mu       sync.Mutex
	blocked  map[peer.ID]time.Time // end of the block; zero means indefinite
	limiters map[netip.Addr]*rate.Limiter
}

func newConnGater(c Config, allow, block []peer.ID, isValidator func(peer.ID) bool) *connGater {
	g := &connGater{
		private: c.Private, publicOnly: c.PublicOnly, isValidator: isValidator, dials: c.DialsPerIP, burst: c.DialBurstPerIP,
		allow: map[peer.ID]bool{}, blocked: map[peer.ID]time.Time{}, limiters: map[netip.Addr]*rate.Limiter{},
	}
	for _, id := range allow {
		g.allow[id] = true
	}
	for _, id := range block {
		g.blocked[id] = time.Time{}
	}
	return g
}

// allows reports whether a peer may be connected.
func (g *connGater) allows(id peer.ID) bool {
	if g.isBlocked(id) {
		return false
	}
	return !g.private || g.allow[id] || g.isValidator(id)
}

func (g *connGater) isBlocked(id peer.ID) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	until, ok := g.blocked[id]
	if ok && !until.IsZero() && time.Now().After(until) {
		delete(g.blocked, id)
		return false
	}
	return ok
}

func (g *connGater) block(id peer.ID, d time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	var until time.Time
	if d > 0 {
		until = time.Now().Add(d)
	}
	g.blocked[id] = until
}

func (g *connGater) unblock(id peer.ID) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.blocked, id)
}

func (g *connGater) blockedPeers() map[peer.ID]time.Time {
	g.mu.Lock()
	defer g.mu.Unlock()
	return maps.Clone(g.blocked)
}

func (g *connGater) countRefusal(allow bool) bool {
	if !allow {
		g.refused.Add(1)
	}
	return allow
}

// InterceptPeerDial implements connmgr.ConnectionGater.
func (g *connGater) InterceptPeerDial(id peer.ID) bool { return g.countRefusal(g.allows(id)) }

// InterceptAddrDial refuses non-public addresses if Config.PublicOnly is set.
func (g *connGater) InterceptAddrDial(_ peer.ID, a multiaddr.Multiaddr) bool {
	return g.countRefusal(!g.publicOnly || manet.IsPublicAddr(a))
}

// InterceptAccept limits the rate of connections from one address, before any work is spent on a
// handshake.
func (g *connGater) InterceptAccept(c network.ConnMultiaddrs) bool {
	ip, err := manet.ToIP(c.RemoteMultiaddr())
	if err != nil {
		return true // There is no IP address to limit; the resource limits still apply.
	}
	addr, ok := netip.AddrFromSlice(ip)
	if !ok {
		return g.countRefusal(false)
	}
	return g.countRefusal(g.allowAttempt(addr.Unmap(), time.Now()))
}

func (g *connGater) allowAttempt(addr netip.Addr, now time.Time) bool {
	if addr.IsLoopback() {
		return true
	}
	if addr.Is6() {
		if p, err := addr.Prefix(64); err == nil {
			addr = p.Addr()
		}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	l, ok := g.limiters[addr]
	if !ok {
		if len(g.limiters) >= maxLimitedAddresses {
			g.evictLimiters(now)
		}
		l = rate.NewLimiter(rate.Limit(g.dials), g.burst)
		g.limiters[addr] = l
	}
	return l.AllowN(now, 1)
}

// evictLimiters frees at least a quarter of the table. It removes all limiters whose bucket is
// full, and then arbitrary ones. The caller must hold mu.
func (g *connGater) evictLimiters(now time.Time) {
	for a, l := range g.limiters {
		if l.TokensAt(now) >= float64(g.burst) {
			delete(g.limiters, a)
		}
	}
	for a := range g.limiters {
		if len(g.limiters) <= maxLimitedAddresses*3/4 {
			return
		}
		delete(g.limiters, a)
	}
}

// InterceptSecured refuses disallowed peers once the handshake has established their identity.
func (g *connGater) InterceptSecured(_ network.Direction, id peer.ID, _ network.ConnMultiaddrs) bool {
	return g.countRefusal(g.allows(id))
}

// InterceptUpgraded notes an inbound connection, which shows that the host is reachable.
func (g *connGater) InterceptUpgraded(c network.Conn) (bool, control.DisconnectReason) {
	if c.Stat().Direction == network.DirInbound {
		g.accepted.Store(true)
	}
	return true, 0
}
