package deleter

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/deletion"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blobs"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/projections"
	"github.com/shardy-network/orchestrator/projections/holdings"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const (
	// erasedMemory is how long a gate remembers that a blob was erased.
	erasedMemory = time.Hour
	// leaseTime is how long after a read of the deletions no round that the read has missed can be decided, on a log that
	// cannot fence. All releases that share a log MUST agree on it.
	leaseTime = time.Second
	// leaseWait is the deleter's side of leaseTime. It has a margin for clocks that run at different rates.
	leaseWait = leaseTime + leaseTime/10
)

// A Gate keeps one process from storing or using the blobs of a round of erasure. It implements
// host.ContentGate, and is safe for concurrent use.
type Gate struct {
	log    holdings.Log
	store  *blobs.Store
	forget func(sums [][32]byte)
	leased bool // whether the log cannot fence, so that appends rely on leases

	reading chan struct{} // a mutex that can be waited for with a context; serialises apply

	mu         sync.RWMutex   // guards the fields below
	number     uint64         // the first deletion that has not finished; it may not exist yet
	current    deletion.State // that deletion
	rev        uint64         // its next revision to read
	generation uint64         // see Generation
	changed    chan struct{}  // closed and replaced with each fact
	leaseEnd   time.Time      // see Lease
	joined     bool           // whether the log has been read since this process became a member
	announced  map[[32]byte]bool
	erased     recentErasures
	passed     *sync.WaitGroup // the appends and the stores in progress since the last drain
	leave      func()          // passed.Done
}

// OpenGate reads the recent deletions. forget is called with the blobs of each completed round, and
// must drop them from the process's other caches without blocking.
func OpenGate(ctx context.Context, log holdings.Log, store *blobs.Store, forget func(sums [][32]byte)) (*Gate, error) {
	g := &Gate{
		log: log, store: store, forget: forget, reading: make(chan struct{}, 1), changed: make(chan struct{}),
		announced: map[[32]byte]bool{}, passed: new(sync.WaitGroup),
	}
	g.leave = g.passed.Done
	_, fences := log.(events.Atomic)
	g.leased = !fences
	old, err := searchDeletions(ctx, log, 0, func(number uint64) (bool, error) {
		last, err := logread.Optional(log, deletion.Address(number).Stream()).LastFact(ctx)
		_, finished := last.Fact.(*eventv1.DeletionFinished)
		return finished && time.Since(last.Time) > erasedMemory, err
	})
	if err == nil {
		g.generation = old
		g.moveTo(old + 1)
		err = g.catchUp(ctx)
	}
	if err != nil {
		return nil, fmt.Errorf("read the deletions: %w", err)
	}
	return g, nil
}

// Generation returns a number that changes whenever a deletion may have removed content or ended
// ownership. It is 0 while the process knows of no deletion.
func (g *Gate) Generation() uint64 {
	g.mu.RLock()
	defer g.mu.RUnlock()
	return g.generation
}

// Enter admits facts if that takes no I/O, and otherwise returns nil.
func (g *Gate) Enter(stream string, facts []events.Fact) (leave func()) {
	g.mu.RLock()
	defer g.mu.RUnlock()
	if !g.joined {
		return nil
	}
	if len(g.announced) > 0 || !g.erased.empty() {
		for _, fact := range facts {
			if used, manifest := deletion.Uses(stream, fact); manifest != nil || slices.ContainsFunc(used, g.suspects) {
				return nil
			}
		}
	}
	g.passed.Add(1)
	return g.leave
}

// suspects reports whether a blob is being erased or was erased recently. g.mu must be held.
func (g *Gate) suspects(ref *eventv1.BlobRef) bool {
	return g.announced[[32]byte(ref.Sha256)] || g.erased.has([32]byte(ref.Sha256))
}

// Check admits facts that Enter has not, or returns actors.ErrErasing. It does not wait for a round.
func (g *Gate) Check(ctx context.Context, stream string, facts []events.Fact) (leave func(), err error) {
	if err := g.Join(ctx); err != nil { // The process decides, so it is a member.
		return nil, err
	}
	if leave := g.Enter(stream, facts); leave != nil {
		return leave, nil
	}
	var used []*eventv1.BlobRef
	for _, fact := range facts {
		refs, err := projections.UsedContent(ctx, g.store, stream, fact)
		if err != nil {
			return nil, fmt.Errorf("%w: %v", actors.ErrErasing, err) // The sender repeats the command.
		}
		used = append(used, refs...)
	}
	for leave == nil && err == nil {
		leave, err = g.checkStored(ctx, used)
	}
	return leave, err
}

// checkStored returns nil, nil if a deletion has made progress meanwhile.
func (g *Gate) checkStored(ctx context.Context, used []*eventv1.BlobRef) (leave func(), err error) {
	g.mu.RLock()
	generation := g.generation
	suspects := slices.DeleteFunc(slices.Clone(used), func(ref *eventv1.BlobRef) bool { return !g.suspects(ref) })
	announced := slices.ContainsFunc(suspects, func(ref *eventv1.BlobRef) bool {
		return g.announced[[32]byte(ref.Sha256)]
	})
	g.mu.RUnlock()
	if announced {
		return nil, actors.ErrErasing
	}
	for _, ref := range suspects {
		if stored, err := g.store.Has(ctx, [32]byte(ref.Sha256)); err != nil {
			return nil, fmt.Errorf("%w: %v", actors.ErrErasing, err)
		} else if !stored {
			return nil, actors.ErrErasing
		}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.generation != generation {
		return nil, nil
	}
	for _, ref := range suspects {
		g.erased.remove([32]byte(ref.Sha256))
	}
	g.passed.Add(1)
	return g.leave, nil
}

// Lease returns the time until which no round that the gate does not know yet can be decided.
func (g *Gate) Lease() time.Time {
	g.mu.RLock()
	defer g.mu.RUnlock()
	return g.leaseEnd
}

// Confirm returns nil if no round can have missed facts that are now in the log, or if their content is stored
// nevertheless. Otherwise it returns actors.ErrErasing. lease is the result of Lease from before the facts were
// admitted, or zero. Confirm needs no I/O while that lease lasts.
func (g *Gate) Confirm(ctx context.Context, lease time.Time, stream string, facts []events.Fact) error {
	if !g.leased || lasts(lease) {
		return nil
	}
	if !lasts(g.Lease()) {
		if err := g.catchUp(ctx); err != nil {
			return fmt.Errorf("%w: %v", actors.ErrErasing, err)
		}
	}
	leave, err := g.Check(ctx, stream, facts)
	if err == nil {
		leave()
	}
	return err
}

// lasts reports whether a lease has not ended. It also asks the wall clock, because the monotonic one stops while the
// machine is suspended.
func lasts(lease time.Time) bool {
	now := time.Now()
	return now.Before(lease) && now.Round(0).Before(lease)
}

// await waits until none of the blobs is announced, and then admits a call that stores them.
func (g *Gate) await(ctx context.Context, sums ...[32]byte) (leave func(), err error) {
	for {
		g.mu.RLock()
		changed := g.changed
		if !slices.ContainsFunc(sums, func(sum [32]byte) bool { return g.announced[sum] }) {
			g.passed.Add(1)
			leave = g.leave
		}
		g.mu.RUnlock()
		if leave != nil {
			return leave, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// drain waits for everything that has been admitted so far. After an error it must not be called again.
func (g *Gate) drain(ctx context.Context) error {
	g.mu.Lock()
	passed := g.passed
	g.passed = new(sync.WaitGroup)
	g.leave = g.passed.Done
	g.mu.Unlock()
	done := make(chan struct{})
	go func() {
		passed.Wait()
		close(done)
	}()
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Join reads the deletions that began before the process became a member. The process MUST be a
// member, and MUST call Join before it accepts content.
func (g *Gate) Join(ctx context.Context) error {
	g.mu.RLock()
	joined := g.joined
	g.mu.RUnlock()
	if joined {
		return nil
	}
	if err := g.catchUp(ctx); err != nil {
		return err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.joined = true
	return nil
}

// snapshot returns the first deletion that has not finished, and a channel that is closed at its next fact.
func (g *Gate) snapshot() (number uint64, s deletion.State, changed <-chan struct{}) {
	g.mu.RLock()
	defer g.mu.RUnlock()
	return g.number, g.current, g.changed
}

// catchUp applies the facts of the deletions up to the end of the log, and renews the lease.
func (g *Gate) catchUp(ctx context.Context) error {
	select {
	case g.reading <- struct{}{}:
		defer func() { <-g.reading }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	began := time.Now()
	for number := uint64(0); number != g.number; {
		number = g.number
		stream := logread.Optional(g.log, deletion.Address(number).Stream())
		if err := stream.CatchUp(ctx, g.rev, g.apply); err != nil {
			return err
		}
		if number != g.number {
			continue
		}
		// A stream that was dropped looks like one without further facts.
		dropped, err := droppedDeletions(ctx, g.log)
		if err != nil {
			return err
		}
		if dropped >= number {
			g.skipTo(dropped + 1)
		}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.leaseEnd = began.Add(leaseTime)
	return nil
}

func (g *Gate) apply(e logread.Entry) error {
	next, err := deletion.Evolve(g.current, e.Fact)
	if err != nil {
		return err
	}
	if _, completed := e.Fact.(*eventv1.ErasureCompleted); completed {
		g.store.Forget(g.current.Sums)
		g.forget(g.current.Sums)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	switch f := e.Fact.(type) {
	case *eventv1.ErasureAnnounced:
		for _, sum := range f.Sha256 {
			g.announced[[32]byte(sum)] = true
		}
	case *eventv1.ErasureCompleted:
		g.announced = map[[32]byte]bool{}
		g.erased.add(g.current.Sums, time.Now())
	}
	g.current = next
	g.rev = e.Rev + 1
	g.generation++
	if next.Phase == deletion.Finished {
		g.moveTo(g.number + 1)
	}
	close(g.changed)
	g.changed = make(chan struct{})
	return nil
}

// skipTo leaves out the rest of the deletions that were dropped before the gate had read them. They are complete, so
// the blobs of the round that it knows count as erased.
func (g *Gate) skipTo(number uint64) {
	g.store.Forget(g.current.Sums)
	g.forget(g.current.Sums)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.announced = map[[32]byte]bool{}
	g.erased.add(g.current.Sums, time.Now())
	g.generation++
	g.moveTo(number)
	close(g.changed)
	g.changed = make(chan struct{})
}

func (g *Gate) moveTo(number uint64) {
	g.number = number
	g.rev = 0
	g.current = deletion.State{ID: deletion.Address(number).ID}
}

// expire forgets the blobs that were erased long ago.
func (g *Gate) expire() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.erased.expire(time.Now().Add(-erasedMemory))
}
