package mesh

import (
	"sync"
	"sync/atomic"
	"time"

	pubsub "github.com/libp2p/go-libp2p-pubsub"
	"github.com/libp2p/go-libp2p/core/peer"
	"golang.org/x/time/rate"
)

// maxRateLimitedPeers bounds the number of peers with a rate limiter. The peer that has been idle
// longest is evicted first.
const maxRateLimitedPeers = 4_096

// rateLimits limits the gossip that each peer may send. It removes excess messages from an RPC
// before they are decoded, verified or marked as seen. A message that is dropped from a flooding
// peer can therefore still arrive from another peer.
type rateLimits struct {
	messages, bytes int          // per second
	dropped         atomic.Int64 // number of messages dropped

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

// inspect removes the messages that exceed the sender's limit from rpc. It is called by pubsub's
// single RPC goroutine.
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

// evictOldest removes the limiter of the peer that has been idle longest. The caller must hold mu.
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
