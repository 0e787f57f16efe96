package pebblelog

import (
	"bytes"
	"errors"
	"maps"
	"runtime"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2"
)

// generationBytes bounds what a generation stands for in the segments, and with it what a start after a crash reads again.
const generationBytes = 32 << 20

// generation is a part of the index in memory: what a run of groups has changed. It goes to the engine as one sorted batch,
// in which a stream that lived for a moment is a single key.
//
// The young generation takes the changes, under the desk's lock. The old one no longer changes once its last group is
// durable, and is dropped only when the engine has it: who looks at the young one, the old one and the engine in this order
// misses nothing.
type generation struct {
	heads   reusedMap[string, head]
	blobs   reusedMap[[32]byte, blob]
	records int
	bytes   int
	indexed chan struct{} // closed when the engine has it, or the log has failed
}

func newGeneration() *generation { return &generation{indexed: make(chan struct{})} }

func (g *generation) reset() {
	g.heads.reset()
	g.blobs.reset()
	g.records, g.bytes, g.indexed = 0, 0, make(chan struct{})
}

// exceeds reports whether a generation is so many times as large as it should be.
func (l *Log) generationExceeds(g *generation, times int) bool {
	return g.records+g.heads.used+g.blobs.used >= times*l.opts.generationEntries || g.bytes >= times*generationBytes
}

// reusedMap is a map that uses its values again after a reset: a busy log fills one in less than a second.
type reusedMap[K comparable, V any] struct {
	byKey  map[K]*V
	values []*V
	used   int
}

// add gives a key another value, which the caller overwrites.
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

// sorted returns the values that keys have now.
func (t *reusedMap[K, V]) sorted(order func(a, b *V) int) []*V {
	values := make([]*V, 0, len(t.byKey))
	if len(t.byKey) == t.used { // no key has had two; in this order they lie side by side
		values = append(values, t.values[:t.used]...)
	} else {
		values = slices.AppendSeq(values, maps.Values(t.byKey))
	}
	slices.SortFunc(values, order)
	return values
}

// turn makes a full young generation the old one and returns it; else nil. When the engine is far behind, the log waits
// for it here. It is called and returns with the desk locked.
func (l *Log) rotateGenerations() *generation {
	seq := &l.seq
	if !l.generationExceeds(seq.active, 1) {
		return nil
	}
	select {
	case <-seq.previous.indexed:
	default:
		if !l.generationExceeds(seq.active, 3) {
			return nil
		}
		seq.mu.Unlock()
		select {
		case <-seq.previous.indexed:
		case <-l.disk.failed:
		}
		seq.mu.Lock()
	}
	if l.disk.hasFailed() { // the engine may lack the old one, and reads go on
		return nil
	}
	seq.active, seq.previous = seq.previous, seq.active
	seq.dropGeneration(seq.active)
	return seq.previous
}

// forget empties a generation that the engine has. The desk must be locked.
func (seq *sequencer) dropGeneration(g *generation) {
	seq.filter.generationDropped(g)
	seq.blobEpoch++
	g.reset()
}

// index gives the engine a generation that is durable up to a tip. Calls come one after the other.
func (l *Log) flushGeneration(g *generation, to tip) {
	defer close(g.indexed)
	if l.disk.hasFailed() || g.bytes == 0 {
		return
	}
	if err := l.writeIndex(g, to); err != nil {
		l.disk.fail(wrapCorruption(err))
	}
}

// writeIndex writes in the order of the keys, which the engine takes fastest. Between the parts it lets others run: nobody
// waits for it.
func (l *Log) writeIndex(g *generation, to tip) (err error) {
	batch := l.db.NewBatchWithSize(64 * (g.heads.used + g.blobs.used + 1))
	defer batch.Close()
	var key, value []byte
	set := func(k, v []byte) {
		key, value = k[:0], v[:0]
		err = errors.Join(err, batch.Set(k, v, nil))
	}
	for _, b := range g.blobs.sorted(func(a, b *blob) int { return bytes.Compare(a.sum[:], b.sum[:]) }) {
		if b.removed() {
			err = errors.Join(err, batch.Delete(blobKey(key, &b.sum), nil))
			continue
		}
		set(blobKey(key, &b.sum), appendBlobValue(value, b))
	}
	for _, b := range l.blocks.upTo(to.last) {
		set(blockKey(key, b.last), appendExtent(value, b.extent))
	}
	runtime.Gosched()
	state := indexState{tip: to, streams: l.indexed.streams}
	for _, h := range g.heads.sorted(func(a, b *head) int { return strings.Compare(a.stream, b.stream) }) {
		rev := h.base()
		if rev == 0 && len(h.recent) > 0 {
			state.streams++
		}
		if h.hiddenChanged && len(h.recent) == 0 {
			set(streamKey(key, h.stream, rev), appendRun(value, h.hidden, nil))
		}
		for run := range slices.Chunk(h.recent, maxRun) {
			set(streamKey(key, h.stream, rev), appendRun(value, h.hidden, run))
			rev += uint64(len(run))
		}
	}
	runtime.Gosched()
	if err := errors.Join(err, batch.Set(keyIndexed, state.append(nil), nil)); err != nil {
		return err
	}
	if err := batch.Commit(pebble.Sync); err != nil {
		return err
	}
	l.indexed = state
	l.iterators.expire()
	l.blocks.dropUpTo(to.last)
	select {
	case l.indexGrew <- struct{}{}:
	default:
	}
	return nil
}
