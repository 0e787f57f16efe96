package consensus

import (
	"sync"

	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// Exchange is an in-memory network that connects engines within one process, for tests and
// simulations. Its endpoints implement Transport. Links can be cut, and frames can be inspected and
// modified.
type Exchange struct {
	mu    sync.RWMutex
	ends  map[Key]*exchangeEnd
	cuts  map[[2]Key]bool
	alter func(from, to Key, frame []byte) [][]byte
}

// NewExchange returns an Exchange with no endpoints.
func NewExchange() *Exchange {
	return &Exchange{ends: map[Key]*exchangeEnd{}, cuts: map[[2]Key]bool{}}
}

// Join returns a Transport for the given key. An earlier Transport with the same key keeps its
// queued frames but receives no new ones.
func (x *Exchange) Join(self Key) Transport {
	end := &exchangeEnd{x: x, self: self, inboxes: map[Key]chan []byte{}, done: make(chan struct{})}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.ends[self] = end
	return end
}

// Cut blocks or unblocks the frames sent in one direction between two keys.
func (x *Exchange) Cut(from, to Key, cut bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.cuts[[2]Key{from, to}] = cut
}

// Alter replaces each sent frame with the frames that f returns. f must be safe for concurrent use.
func (x *Exchange) Alter(f func(from, to Key, frame []byte) [][]byte) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.alter = f
}

// Inject sends an arbitrary frame as validator from, which simulates a faulty validator. It reports
// whether the frame was queued.
func (x *Exchange) Inject(from, to Key, frame []byte) bool {
	x.mu.RLock()
	end := x.ends[to]
	cut := x.cuts[[2]Key{from, to}]
	x.mu.RUnlock()
	return end != nil && !cut && end.put(from, frame)
}

// exchangeEnd is one engine's endpoint of an Exchange.
type exchangeEnd struct {
	x       *Exchange
	self    Key
	receive func(Key, []byte) error
	done    chan struct{}
	wg      sync.WaitGroup

	mu      sync.Mutex
	peers   map[Key]bool
	inboxes map[Key]chan []byte // received frames, by sender
	limit   int
	closed  bool
}

func (e *exchangeEnd) Receive(f func(Key, []byte) error) { e.receive = f }

func (e *exchangeEnd) Peers(validators []*ledgerv1.Validator, maxFrame int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.peers, e.limit = map[Key]bool{}, maxFrame
	for _, v := range validators {
		if k, ok := KeyOf(v.GetKey()); ok && k != e.self {
			e.peers[k] = true
		}
	}
}

func (e *exchangeEnd) Send(to Key, frame []byte) bool {
	e.mu.Lock()
	known := e.peers[to] && !e.closed
	e.mu.Unlock()
	if !known {
		return false
	}
	e.x.mu.RLock()
	alter := e.x.alter
	e.x.mu.RUnlock()
	if alter == nil {
		return e.x.Inject(e.self, to, frame)
	}
	sent := true
	for _, f := range alter(e.self, to, frame) {
		sent = e.x.Inject(e.self, to, f) && sent
	}
	return sent
}

func (e *exchangeEnd) put(from Key, frame []byte) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.closed || !e.peers[from] || len(frame) > e.limit {
		return false
	}
	box := e.inboxes[from]
	if box == nil {
		box = make(chan []byte, 1024)
		e.inboxes[from] = box
		e.wg.Go(func() { e.serve(from, box) })
	}
	select {
	case box <- frame:
		return true
	default:
		return false
	}
}

func (e *exchangeEnd) serve(from Key, box chan []byte) {
	for {
		select {
		case <-e.done:
			return
		case frame := <-box:
			_ = e.receive(from, frame) // A protocol violation only drops the frame.
		}
	}
}

func (e *exchangeEnd) Close() error {
	e.mu.Lock()
	if !e.closed {
		e.closed = true
		close(e.done)
	}
	e.mu.Unlock()
	e.wg.Wait()
	return nil
}
