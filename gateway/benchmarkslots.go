package gateway

import (
	"context"
	"net/netip"
	"sync"
)

// benchmarkSlots is a semaphore that limits how many hosts are benchmarked at once. A host is a
// worker's machine, identified by its address prefix. Only one worker per host is benchmarked at a
// time, because two would slow each other down.
type benchmarkSlots struct {
	slots chan struct{}

	mu    sync.Mutex
	hosts map[netip.Prefix]*hostSlot // guarded by mu
}

type hostSlot struct {
	free chan struct{} // holds one token while the host's slot is free
	refs int           // number of holders and waiters; guarded by benchmarkSlots.mu
}

func newBenchmarkSlots(parallel int) *benchmarkSlots {
	return &benchmarkSlots{slots: make(chan struct{}, parallel), hosts: make(map[netip.Prefix]*hostSlot)}
}

// acquire waits for the host's slot and for a global slot. The caller must call done to release
// them.
func (b *benchmarkSlots) acquire(ctx context.Context, h netip.Prefix) (done func(), err error) {
	own := b.ref(h)
	select {
	case <-own.free:
	case <-ctx.Done():
		b.unref(h, own)
		return nil, context.Cause(ctx)
	}
	select {
	case b.slots <- struct{}{}:
	case <-ctx.Done():
		own.free <- struct{}{}
		b.unref(h, own)
		return nil, context.Cause(ctx)
	}
	return func() { b.release(h, own) }, nil
}

// tryAcquire is like acquire, but reports false instead of waiting.
func (b *benchmarkSlots) tryAcquire(h netip.Prefix) (done func(), ok bool) {
	own := b.ref(h)
	select {
	case <-own.free:
	default:
		b.unref(h, own)
		return nil, false
	}
	select {
	case b.slots <- struct{}{}:
	default:
		own.free <- struct{}{}
		b.unref(h, own)
		return nil, false
	}
	return func() { b.release(h, own) }, true
}

func (b *benchmarkSlots) release(h netip.Prefix, own *hostSlot) {
	<-b.slots
	own.free <- struct{}{}
	b.unref(h, own)
}

func (b *benchmarkSlots) ref(h netip.Prefix) *hostSlot {
	b.mu.Lock()
	defer b.mu.Unlock()
	own := b.hosts[h]
	if own == nil {
		own = &hostSlot{free: make(chan struct{}, 1)}
		own.free <- struct{}{}
		b.hosts[h] = own
	}
	own.refs++
	return own
}

func (b *benchmarkSlots) unref(h netip.Prefix, own *hostSlot) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if own.refs--; own.refs == 0 {
		delete(b.hosts, h)
	}
}
