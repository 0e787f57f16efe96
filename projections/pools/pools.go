// Package pools keeps the state of all pools in memory, so that handshakes, submissions and task
// deliveries need not read the log.
//
// A [Directory] learns only from the log. A notification merely makes it read the rest of a pool's
// stream, so notifications may arrive late, twice or out of order, as they do in a cluster.
package pools

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/pool"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/events/logread"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Log is the part of the event log that a Directory reads.
type Log interface {
	Read(ctx context.Context, stream string, span events.Span) iter.Seq2[events.Record, error]
}

// A Directory holds the pools of one deployment. It is safe for concurrent use. A nil Directory has no pools, and
// supports the methods that only read.
type Directory struct {
	log  Log
	wake chan struct{} // signals Run that stale has entries

	mu       sync.RWMutex
	pools    map[string]*entry // by entity ID; guarded by mu
	byName   map[string]*entry // guarded by mu
	stale    map[string]bool   // IDs of the pools that Run must read; guarded by mu
	onChange []func()          // guarded by mu
}

type entry struct {
	state pool.State
	next  uint64 // the revision of the next fact
}

// New returns an empty directory. Register Observe with the host, then call Load, and keep Run running.
func New(log Log) *Directory {
	return &Directory{
		log:    log,
		wake:   make(chan struct{}, 1),
		pools:  map[string]*entry{},
		byName: map[string]*entry{},
		stale:  map[string]bool{},
	}
}

// Load reads the facts of the named pools that the directory does not have yet. A name without a pool is not an error.
func (d *Directory) Load(ctx context.Context, names ...string) error {
	for _, name := range names {
		if err := d.read(ctx, pool.ID(name)); err != nil {
			return err
		}
	}
	return nil
}

// Observe notes that an entity has new facts. It does not block.
func (d *Directory) Observe(to actors.Address, _ []events.Fact) {
	if to.Room == actors.PoolType {
		d.markStale(to.ID)
	}
}

func (d *Directory) markStale(id string) {
	d.mu.Lock()
	d.stale[id] = true
	d.mu.Unlock()
	select {
	case d.wake <- struct{}{}:
	default:
	}
}

// retryDelay is the wait after a pool could not be read.
const retryDelay = 250 * time.Millisecond

// Run reads the pools that Observe reports, until ctx is done.
func (d *Directory) Run(ctx context.Context, logger *slog.Logger) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-d.wake:
		}
		d.mu.Lock()
		ids := slices.Collect(maps.Keys(d.stale))
		clear(d.stale)
		d.mu.Unlock()
		for _, id := range ids {
			if err := d.read(ctx, id); err != nil && ctxtime.Sleep(ctx, retryDelay) == nil {
				if !errors.Is(err, events.ErrUnavailable) {
					logger.Error("cannot read a pool", "error", err)
				}
				d.markStale(id)
			}
		}
	}
}

// OnChange registers f to be called after a pool's settings have changed or a membership has ended. f may use the
// directory's methods that only read.
func (d *Directory) OnChange(f func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.onChange = append(d.onChange, f)
}

// read applies the rest of a pool's stream. Calls may overlap.
func (d *Directory) read(ctx context.Context, id string) (err error) {
	var from uint64
	d.mu.RLock()
	if e := d.pools[id]; e != nil {
		from = e.next
	}
	onChange := d.onChange
	d.mu.RUnlock()
	changed := false
	defer func() {
		if changed {
			for _, f := range onChange {
				f()
			}
		}
	}()
	stream := actors.Address{Room: actors.PoolType, ID: id}.Stream()
	for e, err := range logread.Optional(d.log, stream).Facts(ctx, events.Span{From: from}) {
		if err == nil {
			err = d.apply(id, e.Rev, e.Fact)
		}
		if err != nil {
			return fmt.Errorf("read %s: %w", stream, err)
		}
		switch e.Fact.(type) {
		case *eventv1.PoolChanged, *eventv1.PoolInvitationRevoked, *eventv1.PoolWorkerRemoved:
			changed = true
		}
	}
	return nil
}

// apply applies a fact, unless a concurrent read has done so.
func (d *Directory) apply(id string, rev uint64, fact events.Fact) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	e := d.pools[id]
	if e == nil {
		e = &entry{state: pool.State{ID: id}}
	}
	if rev < e.next {
		return nil
	}
	state, err := pool.Evolve(e.state, fact)
	if err != nil {
		return err
	}
	e.state = state
	e.next = rev + 1
	d.pools[id], d.byName[state.Name] = e, e
	return nil
}

// View calls f with the state of the named pool, and reports whether the pool exists. f must not retain or modify the
// state, or call the directory.
func (d *Directory) View(name string, f func(*pool.State)) (exists bool) {
	if d == nil {
		return false
	}
	d.mu.RLock()
	defer d.mu.RUnlock()
	e := d.byName[name]
	if e != nil {
		f(&e.state)
	}
	return e != nil
}

// Names returns the sorted names of all pools.
func (d *Directory) Names() []string {
	if d == nil {
		return nil
	}
	d.mu.RLock()
	defer d.mu.RUnlock()
	return slices.Sorted(maps.Keys(d.byName))
}

// Empty reports whether there is no pool.
func (d *Directory) Empty() bool {
	if d == nil {
		return true
	}
	d.mu.RLock()
	defer d.mu.RUnlock()
	return len(d.pools) == 0
}

// A Membership is a worker's pool with the settings that affect the worker. The zero value means that it has none.
type Membership struct {
	Pool                   string
	Independent, Exclusive bool
}

func membershipOf(s *pool.State) Membership {
	return Membership{Pool: s.Name, Independent: s.Settings.GetIndependent(), Exclusive: pool.IsExclusive(s.Settings)}
}

// In returns a worker's membership of the named pool.
func (d *Directory) In(name string, key []byte) (m Membership) {
	d.View(name, func(s *pool.State) {
		if s.Has(key) {
			m = membershipOf(s)
		}
	})
	return m
}

// Has reports whether a worker is a member of the named pool.
func (d *Directory) Has(name string, key []byte) bool { return d.In(name, key).Pool != "" }

// Latest returns a worker's membership of the pool that it joined last. It visits every pool.
func (d *Directory) Latest(key []byte) (latest Membership) {
	if d == nil || len(key) != 32 {
		return latest
	}
	d.mu.RLock()
	defer d.mu.RUnlock()
	var joinedUs int64
	for name, e := range d.byName {
		if m, ok := e.state.Members[[32]byte(key)]; ok &&
			cmp.Or(cmp.Compare(m.JoinedUs, joinedUs), cmp.Compare(name, latest.Pool)) > 0 {
			latest = membershipOf(&e.state)
			joinedUs = m.JoinedUs
		}
	}
	return latest
}
