package blocksync

import (
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"golang.org/x/time/rate"
)

// Allowance holds the rate and concurrency limits of a Server. A field that is zero selects its
// default.
type Allowance struct {
	Requests float64 // per peer and second; default 50, with a burst of twice that
	Bytes    float64 // per peer and second; default 32 MiB, with an equal burst (at least 8 MiB)
	Streams  int     // concurrent streams per peer; default 8
	Total    int     // concurrent streams of all peers; default 64
	Reads    int     // concurrent disk reads; default 4
}

func (a Allowance) withDefaults() Allowance {
	if a.Requests == 0 {
		a.Requests = 50
	}
	if a.Bytes == 0 {
		a.Bytes = 32 << 20
	}
	if a.Streams == 0 {
		a.Streams = 8
	}
	if a.Total == 0 {
		a.Total = 64
	}
	if a.Reads == 0 {
		a.Reads = 4
	}
	return a
}

// maxPeers bounds the per-peer state of the rate limits and of the ranking. An evicted peer starts
// again with full token buckets, but Allowance.Total still applies.
const maxPeers = 1024

// rateLimits enforces an Allowance.
type rateLimits struct {
	limits Allowance

	mu    sync.Mutex
	peers map[peer.ID]*peerLimiter
	open  int
}

type peerLimiter struct {
	requests, bytes *rate.Limiter
	streams         int
}

func newRateLimits(a Allowance) *rateLimits {
	return &rateLimits{limits: a, peers: map[peer.ID]*peerLimiter{}}
}

// acquire registers a stream and returns its peer's limiter. It returns nil if a limit on streams,
// requests or bytes is exceeded.
func (a *rateLimits) acquire(id peer.ID, now time.Time) *peerLimiter {
	a.mu.Lock()
	defer a.mu.Unlock()
	p := a.peers[id]
	if p == nil {
		a.evictIdlePeer()
		burst := max(int(a.limits.Bytes), 2*MaxRangeBytes) // A whole response must fit into the burst.
		p = &peerLimiter{
			requests: rate.NewLimiter(rate.Limit(a.limits.Requests), max(int(2*a.limits.Requests), 1)),
			bytes:    rate.NewLimiter(rate.Limit(a.limits.Bytes), burst),
		}
		a.peers[id] = p
	}
	if a.open >= a.limits.Total || p.streams >= a.limits.Streams || !p.requests.AllowN(now, 1) || p.bytes.TokensAt(now) <= 0 {
		return nil
	}
	a.open++
	p.streams++
	return p
}

// evictIdlePeer removes one peer without open streams if the table is full. The caller must hold
// mu.
func (a *rateLimits) evictIdlePeer() {
	if len(a.peers) < maxPeers {
		return
	}
	for id, p := range a.peers {
		if p.streams == 0 {
			delete(a.peers, id)
			return
		}
	}
}

// spend charges for n bytes sent. The bucket may go into debt, in which case the peer has to wait
// longer.
func (p *peerLimiter) spend(n int, now time.Time) { p.bytes.ReserveN(now, min(n, p.bytes.Burst())) }

func (a *rateLimits) release(p *peerLimiter) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.open--
	p.streams--
}
