package esdbserver

import (
	"context"
	"hash/maphash"
	"math"
	"sync"

	"github.com/shardy-network/orchestrator/events"
)

// Bounds of what is remembered of events that were appended lately.
const (
	rememberedIDs = 1 << 16  // at least so many; about 60 bytes each, and twice as many at most beside one append
	maxLoadBytes  = 64 << 20 // read of the log at most to remember them after a start
)

// ids knows where events lie that were appended lately, so that a client which repeats an append because the answer was
// lost does not write it twice. With an expected revision the log itself finds the repeat; with "any" only the ids can
// tell it. They are forgotten by halves, and read from the log's end after a start.
type recentIDs struct {
	seed maphash.Seed

	loadMu sync.Mutex // held while the log is read
	loaded bool       // under recalling

	mu                sync.Mutex // guards what follows
	current, previous map[idKey]uint64
	busy              map[events.ID]chan struct{} // first events of appends under way; closed at their end
	notDeleted        map[uint64]struct{}         // hashes of streams whose metadata does not say that they are deleted
}

// idKey is an event in a stream. The same event may lie in several.
type idKey struct {
	id     events.ID
	stream uint64 // hash of its name
}

func (m *recentIDs) init() {
	m.seed = maphash.MakeSeed()
	m.current, m.previous, m.busy = make(map[idKey]uint64), make(map[idKey]uint64), make(map[events.ID]chan struct{})
	m.notDeleted = make(map[uint64]struct{})
}

func (m *recentIDs) isNotDeleted(stream string) bool {
	hash := maphash.String(m.seed, stream)
	m.mu.Lock()
	defer m.mu.Unlock()
	_, ok := m.notDeleted[hash]
	return ok
}

func (m *recentIDs) setNotDeleted(stream string, yes bool) {
	hash := maphash.String(m.seed, stream)
	m.mu.Lock()
	defer m.mu.Unlock()
	if !yes {
		delete(m.notDeleted, hash)
		return
	}
	if len(m.notDeleted) >= rememberedIDs {
		clear(m.notDeleted)
	}
	m.notDeleted[hash] = struct{}{}
}

// enter waits until no other append that begins with this event is under way. The caller must leave.
func (m *recentIDs) lockAppend(ctx context.Context, first events.ID) (release func(), err error) {
	for {
		m.mu.Lock()
		busy := m.busy[first]
		if busy == nil {
			done := make(chan struct{})
			m.busy[first] = done
			m.mu.Unlock()
			return func() {
				m.mu.Lock()
				delete(m.busy, first)
				m.mu.Unlock()
				close(done)
			}, nil
		}
		m.mu.Unlock()
		select {
		case <-busy:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// add remembers the events of one append, whose last has this revision. They are forgotten together.
func (m *recentIDs) add(stream string, last uint64, drafts []events.Draft) {
	hash := maphash.String(m.seed, stream)
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.current) >= rememberedIDs {
		m.previous, m.current = m.current, make(map[idKey]uint64, rememberedIDs)
	}
	for i := range drafts {
		k := idKey{drafts[i].ID, hash}
		if _, twice := m.current[k]; !twice {
			m.current[k] = last + 1 - uint64(len(drafts)-i)
		}
	}
}

// find looks for the events of an append. It returns how many of the first ones are known and the revision of the last
// of these.
func (m *recentIDs) find(stream string, drafts []events.Draft) (known int, rev uint64) {
	hash := maphash.String(m.seed, stream)
	m.mu.Lock()
	defer m.mu.Unlock()
	for i := range drafts {
		k := idKey{drafts[i].ID, hash}
		at, ok := m.current[k]
		if !ok {
			at, ok = m.previous[k]
		}
		if !ok {
			break
		}
		known, rev = i+1, at
	}
	return known, rev
}

// recall reads what a server before this one has appended, once.
func (m *recentIDs) load(ctx context.Context, log events.Log) error {
	m.loadMu.Lock()
	defer m.loadMu.Unlock()
	back, ok := log.(events.Backward)
	if m.loaded || !ok {
		return nil
	}
	n, size := 0, 0
	for r, err := range back.ReadAllBack(ctx, math.MaxUint64, allEvents) {
		if err != nil {
			return err
		}
		m.mu.Lock()
		m.previous[idKey{r.ID, maphash.String(m.seed, r.Stream)}] = r.Rev
		m.mu.Unlock()
		n, size = n+1, size+len(r.Data)+len(r.Meta)
		if n == rememberedIDs || size >= maxLoadBytes {
			break
		}
	}
	m.loaded = true
	return nil
}
