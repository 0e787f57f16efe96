package pebblelog

import (
	"time"

	"github.com/shardy-network/orchestrator/events"
)

// A blob is the index entry of a staged blob.
type blob struct {
	sum    [32]byte
	micros int64 // time of the latest Stage, in Unix microseconds
	extent       // location of the frame; zero if the blob is removed or inline
	// pending is the blob's group while that is not yet durable. The extent's offset is then
	// relative to pending.frames.
	pending *group
	inline  []byte // the content, for formats 1 and 2, which stored it in Pebble
	damaged bool   // whether a read of the frame has failed its checks; kept only in memory
}

func (b *blob) removed() bool { return b.size == 0 && b.inline == nil }

// blob returns the newest in-memory entry for a blob, or nil. The sequencer must be locked.
func (seq *sequencer) blob(sum [32]byte) *blob {
	if b := seq.active.blobs.byKey[sum]; b != nil {
		return b
	}
	return seq.previous.blobs.byKey[sum]
}

// addBlob adds a blob entry to the active generation. The sequencer must be locked.
func (seq *sequencer) addBlob(b blob) *blob {
	entry := seq.active.blobs.add(b.sum)
	*entry = b
	return entry
}

// writeBlob adds a new copy of a blob to the open group. The sequencer must be locked.
func (seq *sequencer) writeBlob(sum [32]byte, micros int64, data []byte) {
	g, from := seq.open, len(seq.open.frames)
	g.frames = appendFrame(g.frames, frameBlob, func(b []byte) []byte {
		b = le.AppendUint64(b, uint64(micros))
		b = append(b, sum[:]...)
		return appendCompressed(b, data)
	})
	at := extent{address: address{offset: uint32(from)}, size: uint32(len(g.frames) - from)}
	g.blobs = append(g.blobs, seq.addBlob(blob{sum: sum, micros: micros, extent: at, pending: g}))
}

// removeBlob adds the removal of a blob to the open group. The sequencer must be locked.
//
// Pebble or the previous generation may have an entry for the blob, so the active generation gets
// an empty one that hides it.
func (seq *sequencer) removeBlob(sum [32]byte) {
	seq.addBlob(blob{sum: sum})
	seq.blobEpoch++
	seq.open.frames = appendFrame(seq.open.frames, frameUnstage, func(b []byte) []byte { return append(b, sum[:]...) })
}

// stageBlob records that a blob was staged at the time now, and writes its content unless the log is
// known to have it. stored and epoch are the results of findIntactBlob, or zero. That lookup ran
// without the lock, so its copy may since have been removed and erased; a changed epoch reveals this.
// The sequencer must be locked.
func (seq *sequencer) stageBlob(content events.Blob, now int64, stored blob, epoch uint64) {
	sum := content.Sum()
	switch b := seq.active.blobs.byKey[sum]; {
	case b != nil && !b.removed() && !b.damaged:
		b.micros = now
	case stored.size > 0 && epoch == seq.blobEpoch:
		stored.micros = now
		seq.addBlob(stored)
		// Only the index entry changes, but flushGeneration skips a generation whose byte count is
		// zero.
		seq.active.bytes++
	default:
		seq.writeBlob(sum, now, content.Data())
	}
}

// removeBlobIfOlder removes a blob that was last staged before the given time, and reports whether it
// did so. A Stage between the check and the removal would be lost, so the sequencer must be locked,
// and stays locked while Pebble is read.
func (seq *sequencer) removeBlobIfOlder(sum [32]byte, before time.Time) (bool, error) {
	b := seq.blob(sum)
	if b == nil {
		indexed, err := seq.index.blob(sum)
		if err != nil {
			return false, err
		}
		b = &indexed
	}
	if b.removed() || b.micros >= before.UnixMicro() {
		return false, nil
	}
	seq.removeBlob(sum)
	return true, nil
}

// currentBlobEpoch returns seq.blobEpoch. The sequencer must not be locked.
func (seq *sequencer) currentBlobEpoch() uint64 {
	seq.mu.Lock()
	defer seq.mu.Unlock()
	return seq.blobEpoch
}

// flagDamaged marks the blob's entry in the active generation as damaged. The blob may have been
// written again since b was read, so an entry for another copy is left alone. The sequencer must
// not be locked.
func (seq *sequencer) flagDamaged(b *blob) {
	seq.mu.Lock()
	defer seq.mu.Unlock()
	if entry := seq.active.blobs.byKey[b.sum]; entry != nil && entry.extent == b.extent {
		entry.damaged = true
	}
}

// findBlob returns the entry of a blob; its removed method reports true if the blob does not exist.
// A blob that is not yet durable is returned with its content inline.
//
// The buffer of a group is reused after its commit, so that content is decompressed while the lock
// is held. The sequencer must not be locked.
func (seq *sequencer) findBlob(sum [32]byte) (b blob, err error) {
	seq.mu.Lock()
	known := seq.blob(sum)
	if known == nil {
		seq.mu.Unlock()
		return seq.index.blob(sum)
	}
	defer seq.mu.Unlock()
	b = *known
	if b.pending != nil {
		encoded := b.pending.frames[b.offset : b.offset+b.size]
		b.inline, err = frame{kind: frameBlob, body: encoded[frameHeader:]}.content()
		b.extent = extent{}
		b.pending = nil
	}
	return b, err
}

// eachBlob calls the function each once for every existing blob.
//
// It copies the entries in memory before it reads Pebble, so that a concurrent flush hides none.
// Those entries are the newer ones, and also record removals. each runs without the sequencer's
// lock, and may write to the log.
func (seq *sequencer) eachBlob(each func(*blob) error) error {
	recent := map[[32]byte]blob{}
	seq.mu.Lock()
	for _, g := range []*generation{seq.previous, seq.active} {
		for sum, b := range g.blobs.byKey {
			recent[sum] = *b
		}
	}
	seq.mu.Unlock()
	for _, b := range recent {
		if b.removed() {
			continue
		}
		if err := each(&b); err != nil {
			return err
		}
	}
	return eachKey(seq.index.db, blobPrefix, blobsEnd, func(k, v []byte) error {
		b, err := parseBlobEntry(k, v)
		if _, shown := recent[b.sum]; err != nil || shown {
			return err
		}
		return each(&b)
	})
}
