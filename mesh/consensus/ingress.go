package consensus

import (
	"context"
	"sync"

	"golang.org/x/time/rate"
)

// Per-peer rate limits (per second) and bursts. An honest validator sends four messages per block,
// and occasionally forwards the transactions in its pool.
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

// A peer's stream is blocked once maxInbox of its messages, or more than maxInboxBytes, are waiting
// for SmartBFT.
const (
	maxInbox      = 256
	maxInboxBytes = 2 * maxProposal
)

// ingress passes messages from peers through the filter to one instance of SmartBFT. Each peer has
// its own delivery goroutine, so SmartBFT can block on one peer without delaying the others.
type ingress struct {
	handle func(from uint64, m *message)

	mu      sync.Mutex
	filter  *messageFilter
	inboxes map[uint64]*inbox
	closed  bool
	wg      sync.WaitGroup // delivery goroutines
}

// inbox is the delivery queue of one peer. It is guarded by ingress.mu.
type inbox struct {
	queue   []admitted
	bytes   int
	changed *sync.Cond // on ingress.mu; signalled when the queue changes or the ingress closes
}

func (b *inbox) full() bool { return len(b.queue) >= maxInbox || b.bytes > maxInboxBytes }

func newIngress(f *messageFilter, handle func(uint64, *message)) *ingress {
	return &ingress{filter: f, handle: handle, inboxes: map[uint64]*inbox{}}
}

// receive passes a message to the filter. It blocks while the peer's inbox is full.
func (in *ingress) receive(from uint64, m *message, size int) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if b := in.inboxes[from]; b != nil {
		for b.full() && !in.closed {
			b.changed.Wait()
		}
	}
	in.put(in.filter.Admit(from, m, size))
}

// viewStarted, pausing, committed and tick forward events to the filter and queue the messages that
// it releases.
func (in *ingress) viewStarted(view uint64) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.put(in.filter.ViewStarted(view))
}

func (in *ingress) pausing(ticks int) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.filter.Pausing(ticks)
}

func (in *ingress) committed() {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.put(in.filter.Committed())
}

func (in *ingress) tick() {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.put(in.filter.Tick())
}

func (in *ingress) put(messages []admitted) {
	if in.closed {
		return
	}
	for _, a := range messages {
		b := in.inboxes[a.from]
		if b == nil {
			b = &inbox{changed: sync.NewCond(&in.mu)}
			in.inboxes[a.from] = b
			in.wg.Go(func() { in.deliver(a.from, b) })
		}
		b.queue = append(b.queue, a)
		b.bytes += a.size
		b.changed.Broadcast()
	}
}

func (in *ingress) deliver(from uint64, b *inbox) {
	for {
		in.mu.Lock()
		for len(b.queue) == 0 && !in.closed {
			b.changed.Wait()
		}
		if in.closed {
			in.mu.Unlock()
			return
		}
		a := b.queue[0]
		b.queue[0] = admitted{}
		b.queue = b.queue[1:]
		b.bytes -= a.size
		b.changed.Broadcast()
		in.mu.Unlock()
		in.handle(from, a.m)
	}
}

// close discards all queued and future messages. Call wait to wait for deliveries in progress.
func (in *ingress) close() {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.closed = true
	for _, b := range in.inboxes {
		b.queue = nil
		b.changed.Broadcast()
	}
}

func (in *ingress) wait() { in.wg.Wait() }
