package consensus

import (
	"context"
	"sync"

	"golang.org/x/time/rate"
)

// Per-peer rate limits (per second) and bursts. An honest validator sends about four messages per
// validator and block, and the block itself.
const (
	messageRate  = 5000
	messageBurst = 2 * messageRate
	byteRate     = 64 << 20
	byteBurst    = byteRate
)

// rateLimits throttles peers that send too much. It blocks only the stream of the peer concerned.
type rateLimits struct {
	mu    sync.Mutex
	peers map[Key]*peerLimiter
}

type peerLimiter struct{ messages, bytes *rate.Limiter }

func (p *rateLimits) wait(ctx context.Context, from Key, size int) error {
	p.mu.Lock()
	l := p.peers[from]
	if l == nil {
		if p.peers == nil {
			p.peers = map[Key]*peerLimiter{}
		}
		l = &peerLimiter{messages: rate.NewLimiter(messageRate, messageBurst), bytes: rate.NewLimiter(byteRate, byteBurst)}
		p.peers[from] = l
	}
	p.mu.Unlock()
	if err := l.messages.Wait(ctx); err != nil {
		return err
	}
	return l.bytes.WaitN(ctx, min(size, byteBurst))
}
