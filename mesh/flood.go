package mesh

import (
	"sync"
	"sync/atomic"
	"time"

	pubsub "github.com/libp2p/go-libp2p-pubsub"
	"github.com/libp2p/go-libp2p/core/peer"
	"golang.org/x/time/rate"
)

// maxAllowances bounds the peers whose allowance is remembered; those that were silent longest are forgotten first.
const maxRateLimitedPeers = 4_096

// allowances holds what each peer may send by gossip. It cuts what is too much off an RPC before anything of it is
// decoded, verified or remembered, so that a message that came from a flooder too often can still come from another peer.
type rateLimits struct {
	messages, bytes int          // a second
	dropped         atomic.Int64 // messages

	mu    sync.Mutex
	peers map[peer.ID]*peerLimiter
}

type peerLimiter struct {
	messages, bytes *rate.Limiter
	last            time.Time
}

func newRateLimits(messages, bytes int) *rateLimits {
	return &rateLimits{messages: messages, bytes: bytes, peers: map[peer.ID]*peerLimiter{}}
}

// inspect is called by the one goroutine of pubsub that handles RPCs.
func (a *rateLimits) inspect(from peer.ID, rpc *pubsub.RPC) error {
	if len(rpc.Publish) == 0 {
		return nil
	}
	now := time.Now()
	limiter := a.limiterFor(from, now)
	kept := rpc.Publish[:0]
	for _, m := range rpc.Publish {
		size := len(m.GetData()) + len(m.GetKey()) + len(m.GetSignature()) + len(m.GetTopic())
		if !limiter.messages.AllowN(now, 1) || !limiter.bytes.AllowN(now, size) {
			a.dropped.Add(1)
			continue
		}
		kept = append(kept, m)
	}
	clear(rpc.Publish[len(kept):])
	rpc.Publish = kept
	return nil
}

func (a *rateLimits) limiterFor(p peer.ID, now time.Time) *peerLimiter {
	a.mu.Lock()
	defer a.mu.Unlock()
	limiter, ok := a.peers[p]
	if !ok {
		if len(a.peers) >= maxRateLimitedPeers {
			a.evictOldest()
		}
		limiter = &peerLimiter{
			messages: rate.NewLimiter(rate.Limit(a.messages), 2*a.messages),
			bytes:    rate.NewLimiter(rate.Limit(a.bytes), 2*a.bytes),
		}
		a.peers[p] = limiter
	}
	limiter.last = now
	return limiter
}

// forget drops the peer that was silent longest.
func (a *rateLimits) evictOldest() {
	var oldest peer.ID
	var at time.Time
	for p, limiter := range a.peers {
		if oldest == "" || limiter.last.Before(at) {
			oldest, at = p, limiter.last
		}
	}
	delete(a.peers, oldest)
}
