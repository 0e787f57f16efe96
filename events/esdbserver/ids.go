package esdbserver

import (
	"context"
	"hash/maphash"
	"math"
	"sync"

	"github.com/shardy-network/orchestrator/events"
)

// These constants limit the memory that recentIDs uses.
const (
	// rememberedIDs is the number of IDs at which recentIDs starts a new map and drops the older of
	// its two. An ID takes about 60 bytes. A map can exceed this size by one append.
	rememberedIDs = 1 << 16
	maxLoadBytes  = 64 << 20 // the maximum number of bytes of the log that load reads after a restart
)

// recentIDs maps the IDs of recently appended events to their revisions, so that an append that a
// client retries after a lost response is not written twice. If the append has an expected
// revision, the log itself detects the duplicate. With the expectations Any and Exists, only these
// IDs reveal it. After a restart they are loaded from the end of the log.
//
// The IDs are kept in two maps. When the current one is full, the previous one is dropped as a
// whole. Unlike an LRU cache, this never forgets only a part of an append.
type recentIDs struct {
	seed maphash.Seed

	loadMu sync.Mutex // held while load reads the log
	loaded bool       // guarded by loadMu

	mu                sync.Mutex // guards the following fields
	current, previous map[idKey]uint64
	// busy has a channel for each append in flight, keyed by the ID of its first event. The channel
	// is closed when the append completes.
	busy map[events.ID]chan struct{}
	// notDeleted holds the hashed names of the streams whose metadata is known not to mark them as
	// soft-deleted.
	notDeleted map[uint64]struct{}
}

// idKey identifies an event within a stream. The same event ID may occur in several streams.
type idKey struct {
	id     events.ID
	stream uint64 // the hash of the stream name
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

// lockAppend waits until no other append that begins with the same event is in flight. The caller
// must call release when its append completes.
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

// add records the events of one append, the last of which has the given revision. They all go into
// the same map, so they are later dropped together.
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

// find looks up the events of an append. It returns the length of the prefix that is known, and the
// revision of the last event in that prefix.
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

// load reads the IDs at the end of the log, which an earlier server process may have appended. It
// does nothing after the first success, or if the log cannot be read backwards.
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
