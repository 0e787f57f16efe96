package pebblelog

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/shardy-network/orchestrator/events"
)

// Drop implements events.Dropper. Appends and reads continue during the call, except those of the streams that it
// cuts, which wait. It changes only the index, and then retires the segments that are mostly unused (retire.go).
//
// The announcement is written to a segment and the rest to Pebble, so these steps make them atomic:
//
//  1. The streams are frozen, and their heads are flushed out of memory. Pebble alone then describes them.
//  2. The changes of the index are prepared as a batch, and stored under keyPending.
//  3. The announcement is appended. This commits the drop.
//  4. The batch is applied, which also removes keyPending, and the streams are released.
//
// After a crash, Open applies a pending batch if the log has its announcement, and discards it otherwise.
func (l *Log) Drop(ctx context.Context, d events.Drop) error {
	if err := d.Check(); err != nil {
		return err
	}
	if err := l.life.beginCall(ctx); err != nil {
		return err
	}
	defer l.life.endCall()
	m := l.files
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.drop(ctx, &d); err != nil {
		return err
	}
	m.noteDrop(&d)
	m.freeSpace(ctx)
	return nil
}

// drop performs the steps of Log.Drop. m.mu must be held.
func (m *maintainer) drop(ctx context.Context, d *events.Drop) error {
	m.seq.freeze(d)
	defer m.seq.thaw(d)
	// The first flush writes the active generation, and the second removes it from memory.
	for range 2 {
		if err := m.seq.flushIndex(ctx); err != nil {
			return err
		}
	}
	p, err := m.index.prepareDrop(d, m.seq.durable.Load())
	if err != nil {
		return err
	}
	// The batch passes through Pebble's log twice, and then into a table.
	if needed := 3*uint64(len(p.batch)) + copyMargin; lacksSpace(m.opts.fs, filepath.Join(m.dir, segmentDir), needed) {
		return fmt.Errorf("dropping history needs %d free bytes; free some space on the disk of %s", needed, m.dir)
	}
	if len(d.Announcement.Events) > 0 {
		if err := m.announce(context.WithoutCancel(ctx), d, p); err != nil {
			return err
		}
	}
	if err := m.seq.applyDrop(p); err != nil {
		// The index no longer matches the announcement, so nothing more may be written.
		m.life.disk.Fail(err)
	}
	if m.life.disk.HasFailed() {
		return m.life.unavailable()
	}
	return nil
}

// announce performs steps 2 and 3 of Log.Drop. It fails only if the log has failed or is closed.
func (m *maintainer) announce(ctx context.Context, d *events.Drop, p pendingDrop) error {
	b := m.index.db.NewBatch()
	defer b.Close()
	// An earlier release would open the log without applying the batch.
	err := errors.Join(b.Set(keyFormat, []byte(formatWithGaps), nil), b.Set(keyPending, p.encode(), nil))
	if err == nil {
		err = b.Commit(pebble.Sync)
	}
	if err != nil {
		m.life.disk.Fail(wrapCorruption(err))
	}
	parts := []part{{Batch: d.Announcement, ofDrop: true}}
	err = m.seq.runWrite(ctx, parts, func() error { return m.seq.sequenceParts(parts) })
	if err != nil && m.life.writeError() == nil {
		// A later append could have the same ID, and the next Open would then apply the batch.
		m.life.disk.Fail(err)
	}
	return err
}

// A pendingDrop is the value of keyPending: the announcement's last event, and the batch.
type pendingDrop struct {
	rev    uint64
	id     events.ID
	stream string // empty if there is no announcement
	batch  []byte // in Pebble's encoding
}

const pendingHeader = 8 + len(events.ID{}) + 4

func (p pendingDrop) encode() []byte {
	v := le.AppendUint64(make([]byte, 0, pendingHeader+len(p.stream)+len(p.batch)), p.rev)
	v = append(v, p.id[:]...)
	v = le.AppendUint32(v, uint32(len(p.stream)))
	return append(append(v, p.stream...), p.batch...)
}

func parsePendingDrop(v []byte) (pendingDrop, error) {
	if len(v) < pendingHeader || uint64(le.Uint32(v[pendingHeader-4:])) > uint64(len(v)-pendingHeader) {
		return pendingDrop{}, malformed("the pending drop", v)
	}
	end := pendingHeader + int(le.Uint32(v[pendingHeader-4:]))
	return pendingDrop{rev: le.Uint64(v), id: events.ID(v[8:]), stream: string(v[pendingHeader:end]), batch: v[end:]}, nil
}

// applyDrop performs step 4 of Log.Drop, apart from the release of the streams. The sequencer must not be locked.
func (seq *sequencer) applyDrop(p pendingDrop) error {
	x := seq.index
	b := x.db.NewBatch()
	defer b.Close()
	if err := b.SetRepr(p.batch); err != nil {
		return err
	}
	// Readers must look for gaps from the moment at which there are any. loadDrops lowers the reach again.
	x.reach.Store(max(x.reach.Load(), seq.durable.Load()))
	x.version.Add(1)
	if err := b.Commit(pebble.Sync); err != nil {
		return wrapCorruption(err)
	}
	x.iterators.expire()
	x.version.Add(1)
	if err := x.loadDrops(); err != nil || p.stream == "" {
		return err
	}
	// The announcement has brought its stream's head back into memory, without the truncation.
	stored, err := x.head(p.stream)
	seq.mu.Lock()
	defer seq.mu.Unlock()
	if err == nil && seq.inMemory(p.stream) {
		h, _ := seq.head(p.stream) // It cannot fail for a head in memory.
		h.hidden = max(h.hidden, stored.hidden)
	}
	return err
}

// finishPendingDrop completes or discards a drop that a crash has interrupted. It runs before the log is shared.
func (l *Log) finishPendingDrop() error {
	v, err := get(l.index.db, keyPending)
	if v == nil {
		return err
	}
	p, err := parsePendingDrop(v)
	if err != nil {
		return err
	}
	h, err := l.seq.durableHead(p.stream)
	if err != nil {
		return err
	}
	announced := false
	err = l.records.readSpan(&h, events.Span{From: p.rev, Limit: 1}, func(r events.Record) error {
		announced = r.Rev == p.rev && r.ID == p.id
		return nil
	})
	switch {
	case err != nil:
	case announced:
		err = l.seq.applyDrop(p)
	default:
		err = wrapCorruption(l.index.db.Delete(keyPending, pebble.Sync))
	}
	return cmp.Or(err, l.life.disk.Cause())
}

// loadDrops reads the number of the latest drop, and the reach.
func (x *diskIndex) loadDrops() error {
	v, err := get(x.db, baseKey(0))
	if len(v) >= 8 {
		x.drops = le.Uint64(v)
	}
	if err != nil || v == nil {
		return err
	}
	reach, err := x.keptBefore(tombstoned)
	if err == nil {
		x.reach.Store(reach)
	}
	return err
}

// prepareDrop checks a drop against Pebble, and returns its batch. end is the last durable position.
func (x *diskIndex) prepareDrop(d *events.Drop, end uint64) (p pendingDrop, err error) {
	if !d.Follows(x.drops) {
		return p, fmt.Errorf("%w: drop %d follows drop %d", events.ErrConflict, d.Number, x.drops)
	}
	if a := d.Announcement; len(a.Events) > 0 {
		h, err := x.head(a.Stream)
		if err = cmp.Or(err, h.conflict(a.Want)); err != nil {
			return p, err
		}
		p = pendingDrop{stream: a.Stream, rev: h.next + uint64(len(a.Events)) - 1, id: a.Events[len(a.Events)-1].ID}
	}
	w := &dropWriter{index: x, batch: x.db.NewBatch()}
	defer w.batch.Close()
	// Sorted keys are found and inserted fastest.
	for _, c := range slices.SortedFunc(slices.Values(d.Cuts), func(a, b events.Cut) int { return cmp.Compare(a.Stream, b.Stream) }) {
		if err := w.cutStream(c); err != nil {
			return p, err
		}
	}
	slices.Sort(w.cut)
	for _, g := range d.Gaps {
		if uint64(g.Last) > end {
			return p, fmt.Errorf("%w: no record has position %d", events.ErrInvalid, g.Last)
		}
		if err := w.addGap(g, d.Number); err != nil {
			return p, err
		}
	}
	if len(w.cut) > 0 {
		return p, fmt.Errorf("%w: no gap covers position %d, which is cut", events.ErrInvalid, w.cut[0])
	}
	if err := w.replaceBase(d); err != nil {
		return p, err
	}
	w.set(keyFormat, []byte(formatWithGaps))
	w.delete(keyPending)
	p.batch = bytes.Clone(w.batch.Repr())
	return p, w.err
}

// A dropWriter fills the batch of a drop.
type dropWriter struct {
	index *diskIndex
	batch *pebble.Batch
	err   error    // of the batch
	cut   []uint64 // the positions of the records that are cut, and that no gap has covered yet
}

func (w *dropWriter) set(k, v []byte) { w.err = cmp.Or(w.err, w.batch.Set(k, v, nil)) }
func (w *dropWriter) delete(k []byte) { w.err = cmp.Or(w.err, w.batch.Delete(k, nil)) }

// cutStream removes the entries of a stream's revisions below c.Keep. The first remaining entry hides those revisions.
func (w *dropWriter) cutStream(c events.Cut) error {
	conflict := fmt.Errorf("%w: stream %q cannot be cut at revision %d", events.ErrConflict, c.Stream, c.Keep)
	return w.index.streamEntries(c.Stream, func(it *pebble.Iterator) error {
		var next, hidden uint64
		for more := it.First(); more; more = it.Next() {
			e, err := parseStreamEntry(it.Key(), it.Value())
			if err != nil {
				return err
			}
			hidden = max(hidden, e.hidden)
			next = e.rev + uint64(len(e.positions))
			if hidden > c.Keep || next > c.Keep && c.Whole {
				return conflict
			}
			if e.rev > c.Keep { // An earlier drop has cut more.
				return nil
			}
			n := min(next, c.Keep) - e.rev
			w.cut = append(w.cut, e.positions[:n]...)
			w.delete(it.Key())
			if next > c.Keep {
				w.set(streamKey(nil, c.Stream, c.Keep), appendRun(nil, c.Keep, e.positions[n:]))
				return nil
			}
		}
		switch {
		case next == 0 && !c.Whole:
			w.set(streamKey(nil, c.Stream, c.Keep), appendRun(nil, c.Keep, nil))
		case next != c.Keep || !c.Whole:
			return conflict
		}
		return nil
	})
}

// addGap replaces the kept entries in the range of a gap, after it has checked that the range has nothing but records
// that are cut and earlier gaps.
func (w *dropWriter) addGap(g events.Gap, number uint64) error {
	gap := kept{first: uint64(g.After) + 1, last: uint64(g.Last), number: number, micros: g.Time.UnixMicro(), data: g.Data}
	n, _ := slices.BinarySearch(w.cut, gap.last+1)
	if n > 0 && w.cut[0] < gap.first {
		return fmt.Errorf("%w: no gap covers position %d, which is cut", events.ErrInvalid, w.cut[0])
	}
	w.cut = w.cut[n:]
	covered := uint64(n)
	err := w.index.eachKept(gap.first, func(e kept) bool {
		if e.last > gap.last {
			return false
		}
		if e.record == nil {
			covered += e.last - e.first + 1
			gap.first = min(gap.first, e.first)
		}
		w.delete(keptKey(e.last))
		return true
	})
	if err == nil && covered != gap.last-gap.first+1 {
		err = fmt.Errorf("%w: the gap from position %d to %d covers a record that is not cut", events.ErrInvalid, gap.first, gap.last)
	}
	w.set(keptKey(gap.last), gap.gapValue())
	return err
}

func (w *dropWriter) replaceBase(d *events.Drop) error {
	for rev, data := range d.Base {
		w.set(baseKey(uint64(rev)), append(le.AppendUint64(nil, d.Number), data...))
	}
	return eachKey(w.index.db, string(baseKey(uint64(len(d.Base)))), baseEnd, func(k, _ []byte) error {
		w.delete(k)
		return nil
	})
}

// freeze makes the calls for the streams of a drop wait until thaw. The sequencer must not be locked.
func (seq *sequencer) freeze(d *events.Drop) {
	frozen := make(map[string]bool, len(d.Cuts)+2)
	frozen[events.BaseStream] = true // A reader that has seen the announcement must find its base.
	frozen[d.Announcement.Stream] = true
	for _, c := range d.Cuts {
		frozen[c.Stream] = true
	}
	seq.mu.Lock()
	defer seq.mu.Unlock()
	seq.frozen = frozen
	seq.thawed = make(chan struct{})
}

// thaw ends freeze. The sequencer must not be locked.
func (seq *sequencer) thaw(d *events.Drop) {
	seq.mu.Lock()
	defer seq.mu.Unlock()
	seq.filter.streamsChanged(d.Cuts)
	seq.frozen = nil
	close(seq.thawed)
}

// awaitThaw waits until a drop releases its streams. The sequencer must be locked, and is unlocked afterwards.
func (seq *sequencer) awaitThaw(ctx context.Context) error {
	thawed := seq.thawed
	seq.mu.Unlock()
	select {
	case <-thawed:
	case <-ctx.Done():
	case <-seq.life.done:
	case <-seq.life.disk.Failed(): // The drop may be stuck in a write.
		return seq.life.unavailable()
	}
	return seq.life.stopError(ctx)
}

// awaitStream returns when no drop has frozen a stream. The sequencer must not be locked.
func (seq *sequencer) awaitStream(ctx context.Context, stream string) error {
	seq.mu.Lock()
	if seq.frozen[stream] {
		return seq.awaitThaw(ctx)
	}
	seq.mu.Unlock()
	return nil
}
