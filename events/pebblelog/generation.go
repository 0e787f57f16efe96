package pebblelog

import (
	"maps"
	"slices"
)

// generationBytes is the number of segment bytes after which the in-memory index changes (a
// generation) are flushed to Pebble. This bounds the amount that recovery replays after a crash.
const generationBytes = 32 << 20

// A generation is an in-memory part of the index. It holds the changes made by consecutive groups
// and is flushed to Pebble as one sorted batch, in which a short-lived stream takes a single key.
//
// There are two generations. The active one receives changes under the sequencer's lock. The
// previous one is immutable once its last group is durable, and is dropped only after it has been
// flushed. A reader that consults the active generation, the previous generation and Pebble in that
// order therefore misses nothing.
type generation struct {
	heads   reusedMap[string, head]
	blobs   reusedMap[[32]byte, blob]
	records int           // number of appended records
	bytes   int           // approximate size of the groups; 0 if there is nothing to flush
	indexed chan struct{} // closed when the generation is flushed to Pebble or the log has failed
}

func newGeneration() *generation { return &generation{indexed: make(chan struct{})} }

func (g *generation) reset() {
	g.heads.reset()
	g.blobs.reset()
	g.records = 0
	g.bytes = 0
	g.indexed = make(chan struct{})
}

// generationExceeds reports whether g has reached the given multiple of its target size.
func (seq *sequencer) generationExceeds(g *generation, times int) bool {
	entries := g.records + g.heads.used + g.blobs.used
	return entries >= times*seq.opts.generationEntries || g.bytes >= times*generationBytes
}

// A reusedMap is a map that recycles the memory of its values after a reset. This avoids garbage,
// since a busy log fills a generation in less than a second.
type reusedMap[K comparable, V any] struct {
	byKey  map[K]*V
	values []*V // allocated in chunks that never move, so pointers stay valid until a reset
	used   int  // number of values handed out since the last reset
}

// add maps key to a recycled value and returns it. The caller must overwrite the value.
func (t *reusedMap[K, V]) add(key K) *V {
	if t.byKey == nil {
		t.byKey = map[K]*V{}
	}
	if t.used == len(t.values) {
		more := make([]V, 64)
		for i := range more {
			t.values = append(t.values, &more[i])
		}
	}
	v := t.values[t.used]
	t.byKey[key] = v
	t.used++
	return v
}

func (t *reusedMap[K, V]) reset() {
	clear(t.byKey)
	t.used = 0
}

// sorted returns the current value of every key, sorted by order.
func (t *reusedMap[K, V]) sorted(order func(a, b *V) int) []*V {
	values := make([]*V, 0, len(t.byKey))
	// If no key was added twice, every used value is current. Take them from the slice then,
	// because there they are in memory order, unlike in the map.
	if len(t.byKey) == t.used {
		values = append(values, t.values[:t.used]...)
	} else {
		values = slices.AppendSeq(values, maps.Values(t.byKey))
	}
	slices.SortFunc(values, order)
	return values
}

// rotateGenerations replaces a full active generation with an empty one and returns the full one
// for flushing. It returns nil if there is nothing to flush yet. If the previous flush is still
// running and the active generation has reached three times its target size, it waits for that
// flush, which applies backpressure to writers. The sequencer must be locked; the lock is released
// while waiting.
//
// Only two generations exist, so the previous one must be in Pebble before its memory is reused.
// The open group must be taken before the lock is next released, so that no group has changes in
// two generations.
func (seq *sequencer) rotateGenerations() *generation {
	if !seq.open.flush && !seq.generationExceeds(seq.active, 1) {
		return nil
	}
	select {
	case <-seq.previous.indexed:
	default:
		if !seq.open.flush && !seq.generationExceeds(seq.active, 3) {
			return nil
		}
		seq.mu.Unlock()
		select {
		case <-seq.previous.indexed:
		case <-seq.life.disk.Failed():
		}
		seq.mu.Lock()
	}
	if seq.life.disk.HasFailed() { // The previous generation may not be in Pebble, and reads still need it.
		return nil
	}
	seq.active, seq.previous = seq.previous, seq.active
	seq.dropGeneration(seq.active)
	return seq.previous
}

// dropGeneration empties a generation that has been flushed to Pebble. The sequencer must be
// locked.
func (seq *sequencer) dropGeneration(g *generation) {
	seq.filter.generationDropped(g)
	seq.blobEpoch++
	g.reset()
}
