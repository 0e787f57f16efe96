package transport

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"google.golang.org/protobuf/proto"

	clusterv1 "github.com/shardy-network/orchestrator/proto/shardy/cluster/v1"
)

const (
	relinkDelay = 100 * time.Millisecond // pause before the next link, after a failed dial or a short-lived link
	// a link that ends sooner may have been opened by both sides at once; see link.run
	youngLinkAge  = time.Second
	maxKeptBuffer = 1 << 20 // a larger write buffer is not reused
	watchReserve  = 1 << 20 // extra buffer bytes for watch messages
)

// Reasons why a link ends or refuses a message.
var (
	errClosed       = errors.New("transport: closed")
	errEnded        = errors.New("link has ended")
	errFull         = errors.New("send buffer for the process is full")
	errReplaced     = errors.New("the process has opened a new link")
	errClosedByPeer = errors.New("the process has closed the link")
	errDial         = errors.New("the process cannot be reached")
)

// link is the connection to another process. It consists of an outbound stream, an inbound stream
// and the watches in both directions, which all end together. When a link ends, local watchers are
// notified, and the next message creates a new link.
type link struct {
	t        *Transport
	peer     peer.ID
	address  string
	prevDone <-chan struct{} // closed when the previous link has stopped and released its watches
	done     chan struct{}   // closed when this link's goroutines have exited
	wake     chan struct{}   // signals queued data; capacity 1
	wg       sync.WaitGroup  // stream readers; added to under mu, and never after the link ends

	ctx    context.Context // cancelled, under mu, when the link ends
	cancel context.CancelFunc

	mu            sync.Mutex
	queued        []byte // length-prefixed messages (clusterv1.Parcel) to send
	messages      int    // number of parcels in queued
	writing       int    // bytes in the write that is in progress
	full          bool   // whether a full buffer has been logged
	in            network.Stream
	localWatches  map[watch]struct{} // local actors watching remote ones
	remoteWatches map[watch]struct{} // remote actors watching local ones
}

// unreachable is the key in Transport.logged for a process that has been logged as unreachable.
type unreachable string

// watch holds the names of a watched actor and of its watcher in the other process.
type watch struct{ watched, watcher string }

// closedChan is a channel that is always closed.
var closedChan = func() <-chan struct{} { c := make(chan struct{}); close(c); return c }()

// current returns the live link to a process, or nil.
func (t *Transport) current(address string) *link {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if l := t.links[address]; l != nil && l.ctx.Err() == nil {
		return l
	}
	return nil
}

// link returns the link to a process, creating it if necessary. A link dials only when it has data
// to write.
func (t *Transport) link(address string) (*link, error) {
	if l := t.current(address); l != nil {
		return l, nil
	}
	id, err := peer.Decode(address)
	if err != nil {
		return nil, fmt.Errorf("%w: %q: %w", ErrID, address, err)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return nil, errClosed
	}
	before := closedChan
	if l := t.links[address]; l != nil {
		if l.ctx.Err() == nil {
			return l, nil
		}
		before = l.done
	}
	l := &link{
		t: t, peer: id, address: address, prevDone: before, done: make(chan struct{}), wake: make(chan struct{}, 1),
		localWatches: map[watch]struct{}{}, remoteWatches: map[watch]struct{}{},
	}
	// This is not derived from t.ctx, because a link must be cancelled under its own lock.
	l.ctx, l.cancel = context.WithCancel(context.Background())
	t.links[address] = l
	t.wg.Go(l.run)
	return l, nil
}

// run writes until the link ends, and then waits for its readers and removes it.
func (l *link) run() {
	<-l.prevDone
	began := time.Now()
	out, err := l.dial()
	if err == nil {
		err = l.write(out)
	}
	l.end(err)
	l.wg.Wait()
	// Pause before the next link in two cases. After a failed dial, this limits the dials to a dead
	// process to ten per second. And when both sides reconnect at once, each may mistake a stream
	// of the other's old link for a new one. The side with the greater ID then waits; otherwise
	// they would keep ending each other's links for as long as both have messages to send.
	if errors.Is(err, errDial) || l.t.id > l.address && time.Since(began) < youngLinkAge {
		select {
		case <-time.After(relinkDelay):
		case <-l.t.ctx.Done():
		}
	}
	l.t.mu.Lock()
	if l.t.links[l.address] == l {
		delete(l.t.links, l.address)
	}
	l.t.mu.Unlock()
	close(l.done)
}

// dial waits until there is data to write, and then opens the outbound stream.
func (l *link) dial() (network.Stream, error) {
	select {
	case <-l.wake:
	case <-l.ctx.Done():
		return nil, errEnded
	}
	ctx, cancel := context.WithTimeout(l.ctx, l.t.dialTimeout)
	defer cancel()
	// A forced direct dial also bypasses libp2p's dial backoff.
	out, err := l.t.host.NewStream(network.WithForceDirectDial(ctx, "a message is queued"), l.peer, clusterProtocol)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errDial, err)
	}
	l.t.logged.Delete(unreachable(l.address))
	l.resetAtEnd(out)
	l.wg.Go(func() { // The peer never writes to this stream, so the read only detects its end.
		_, err := out.Read(make([]byte, 1))
		l.end(errors.Join(errClosedByPeer, err))
	})
	return out, nil
}

// resetAtEnd resets s when the link ends, which unblocks its reader or writer. It adds to
// Transport.wg, so it must be called while that wait group's counter is above zero.
func (l *link) resetAtEnd(s network.Stream) {
	l.t.wg.Go(func() {
		<-l.ctx.Done()
		_ = s.Reset()
	})
}

func (l *link) write(out network.Stream) error {
	var b []byte
	for {
		if b = l.swapBuffer(b); len(b) > 0 {
			if _, err := out.Write(b); err != nil {
				return err
			}
			continue
		}
		select {
		case <-l.wake:
		case <-l.ctx.Done():
			return errEnded
		}
	}
}

// swapBuffer returns the queued bytes, and reuses the written buffer for the next ones.
func (l *link) swapBuffer(written []byte) []byte {
	if cap(written) > maxKeptBuffer {
		written = nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	b := l.queued
	l.queued, l.messages, l.writing = written[:0], 0, len(b)
	return b
}

// send queues a message for the other process, or returns the reason why it cannot.
func (l *link) send(p *clusterv1.Parcel, size int) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	err := l.enqueue(p, size, l.t.buffer)
	if errors.Is(err, errFull) && !l.full {
		l.full = true
		l.t.log.Warn("send buffer is full; dropping messages to a process", "process", l.address, "waiting_bytes", len(l.queued)+l.writing)
	}
	return err
}

// enqueue encodes a parcel into the send buffer, unless that would exceed limit bytes. The caller
// must hold mu.
func (l *link) enqueue(p *clusterv1.Parcel, size, limit int) error {
	switch {
	case l.ctx.Err() != nil:
		return errEnded
	case size > maxMessage:
		return errTooLarge
	case len(l.queued)+l.writing+size > limit:
		return errFull
	}
	b, err := appendParcel(l.queued, p, size)
	if err != nil {
		return err
	}
	l.queued = b
	l.messages++
	select {
	case l.wake <- struct{}{}:
	default:
	}
	return nil
}

// sendWatchMessage calls change under mu, and queues p if it returns true. The loss of a watch
// message would go unnoticed, so the link is ended if p cannot be queued.
func (l *link) sendWatchMessage(change func() bool, p *clusterv1.Parcel) error {
	l.mu.Lock()
	if l.ctx.Err() != nil {
		l.mu.Unlock()
		return errEnded
	}
	var err error
	if change() {
		err = l.enqueue(p, proto.Size(p), l.t.buffer+watchReserve)
	}
	l.mu.Unlock()
	if err != nil {
		l.end(err)
	}
	return nil
}

// end ends the link, unless it has already ended, and notifies the local watchers.
func (l *link) end(cause error) {
	l.mu.Lock()
	if l.ctx.Err() != nil {
		l.mu.Unlock()
		return
	}
	l.cancel()
	ours, lost := l.localWatches, l.messages
	l.localWatches, l.queued, l.messages = nil, nil, 0
	l.mu.Unlock()
	l.t.dropped.Add(uint64(lost))
	switch {
	case errors.Is(cause, errClosed):
	case errors.Is(cause, errDial):
		// Every message redials, so log only once.
		if _, logged := l.t.logged.LoadOrStore(unreachable(l.address), true); !logged {
			l.t.log.Warn("cannot reach a process", "process", l.address, "err", cause)
		}
	default:
		l.t.log.Info("link to a process ended", "process", l.address, "err", cause, "unsent", lost, "watched", len(ours))
	}
	l.notifyWatchers(ours)
}
