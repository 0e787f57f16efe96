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
	relinkDelay   = 100 * time.Millisecond // between two links, where it is needed
	youngLinkAge  = time.Second            // until then a link may be one of two that end each other
	maxKeptBuffer = 1 << 20                // a larger buffer is not kept for the next write
	watchReserve  = 1 << 20                // beyond the bound, for who watches whom
)

// Why a link ends, or does not take a message.
var (
	errClosed       = errors.New("transport: closed")
	errEnded        = errors.New("link has ended")
	errFull         = errors.New("too much waits for the process")
	errReplaced     = errors.New("the process has begun a new link")
	errClosedByPeer = errors.New("the process has ended the link")
	errDial         = errors.New("the process cannot be reached")
)

// link is what this process has with another one: a stream that it writes, one that it reads, and who watches whom over
// them. They end together, once: then the watchers are told, and the next message makes a new link.
type link struct {
	t        *Transport
	peer     peer.ID
	address  string
	prevDone <-chan struct{} // closed when the goroutines of the link before are done: it has let go of our actors
	done     chan struct{}   // closed when those of this one are
	wake     chan struct{}   // holds one: something waits
	wg       sync.WaitGroup  // who reads; grows under mu, and never after the end

	ctx    context.Context // ends with the link, under mu
	cancel context.CancelFunc

	mu            sync.Mutex
	queued        []byte // parcels, each behind its length
	messages      int    // in waiting
	writing       int    // bytes that the stream is taking
	full          bool   // and that was logged
	in            network.Stream
	localWatches  map[watch]struct{} // our actors watch theirs
	remoteWatches map[watch]struct{} // their actors watch ours
}

// unreachable is a process of which the log says that it cannot be reached.
type unreachable string

// watch names two actors of two processes.
type watch struct{ watched, watcher string }

// over is a closed channel.
var closedChan = func() <-chan struct{} { c := make(chan struct{}); close(c); return c }()

// current is the link to a process; nil: there is none.
func (t *Transport) current(address string) *link {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if l := t.links[address]; l != nil && l.ctx.Err() == nil {
		return l
	}
	return nil
}

// link is the link to a process, a new one if need be. It is dialled when there is something to write.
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
	l.ctx, l.cancel = context.WithCancel(context.Background()) // not of t.ctx: a link ends under its lock
	t.links[address] = l
	t.wg.Go(l.run)
	return l, nil
}

// run writes until the link ends, and stays until nothing of it is left.
func (l *link) run() {
	<-l.prevDone
	began := time.Now()
	out, err := l.dial()
	if err == nil {
		err = l.write(out)
	}
	l.end(err)
	l.wg.Wait()
	// Whoever sends again and again to a process that is gone dials ten times a second. And when both sides begin anew at
	// once, each may take a stream of the other's old link for one of the new: then one of them waits, or they would end each
	// other's links for as long as both have something to say.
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

// dial opens the stream when there is something to write.
func (l *link) dial() (network.Stream, error) {
	select {
	case <-l.wake:
	case <-l.ctx.Done():
		return nil, errEnded
	}
	ctx, cancel := context.WithTimeout(l.ctx, l.t.dialTimeout)
	defer cancel()
	// "Direct" also means: at once, however often it failed before.
	out, err := l.t.host.NewStream(network.WithForceDirectDial(ctx, "a message waits"), l.peer, clusterProtocol)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errDial, err)
	}
	l.t.logged.Delete(unreachable(l.address))
	l.resetAtEnd(out)
	l.wg.Go(func() { // nothing is ever read here but the end
		_, err := out.Read(make([]byte, 1))
		l.end(errors.Join(errClosedByPeer, err))
	})
	return out, nil
}

// resetAtEnd wakes whoever reads or writes the stream when the link ends. The caller is counted by the transport's group.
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

// take gives all that waits, and what was written before back to be filled.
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

// send takes a message, or says why not.
func (l *link) send(p *clusterv1.Parcel, size int) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	err := l.enqueue(p, size, l.t.buffer)
	if errors.Is(err, errFull) && !l.full {
		l.full = true
		l.t.log.Warn("messages to a process are dropped", "process", l.address, "waiting_bytes", len(l.queued)+l.writing)
	}
	return err
}

// put writes a parcel down; mu is held.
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

// say is put for who watches whom. One such word that is lost would never be noticed, so the link ends instead.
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

// end ends the link, if it has not ended yet, and tells our watchers.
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
		if _, logged := l.t.logged.LoadOrStore(unreachable(l.address), true); !logged { // every message tries again
			l.t.log.Warn("a process cannot be reached", "process", l.address, "err", cause)
		}
	default:
		l.t.log.Info("link to a process ended", "process", l.address, "err", cause, "unsent", lost, "watched", len(ours))
	}
	l.notifyWatchers(ours)
}
