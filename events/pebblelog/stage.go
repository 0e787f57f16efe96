package pebblelog

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"time"

	"github.com/shardy-network/orchestrator/events"
)

// lookupBytes is the blob size from which Stage checks for an existing copy before it writes. A
// smaller blob is faster to write again than to look up, and Reclaim erases the duplicates.
const lookupBytes = 4 << 10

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
		return appendCompressed(append(le.AppendUint64(b, uint64(micros)), sum[:]...), data)
	})
	at := extent{address{offset: uint32(from)}, uint32(len(g.frames) - from)}
	g.blobs = append(g.blobs, seq.addBlob(blob{sum: sum, micros: micros, extent: at, pending: g}))
}

// removeBlob adds the removal of a blob to the open group. The sequencer must be locked.
func (seq *sequencer) removeBlob(sum [32]byte) {
	seq.addBlob(blob{sum: sum})
	seq.blobEpoch++
	seq.open.frames = appendFrame(seq.open.frames, frameUnstage, func(b []byte) []byte { return append(b, sum[:]...) })
}

// Stage copies a blob into the log, ordered before every append that starts later. It does not wait
// for the sync, only for space in the open group.
func (l *Log) Stage(ctx context.Context, content events.Blob) error {
	if err := events.CheckStaged(content); err != nil {
		return err
	}
	sum, data := content.Sum(), content.Data()
	var stored blob
	var epoch uint64
	if len(data) >= lookupBytes {
		stored, epoch = l.findIntactBlob(ctx, sum)
	}
	now := time.Now().UnixMicro()
	if err := l.lockForWrite(ctx); err != nil {
		return err
	}
	defer l.unlockAndWake()
	seq := &l.seq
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
		seq.writeBlob(sum, now, data)
	}
	return nil
}

// findIntactBlob returns the entry of a blob if it can be read and matches its hash, and the zero
// blob otherwise. The entry is valid as long as sequencer.blobEpoch equals the returned epoch.
func (l *Log) findIntactBlob(ctx context.Context, sum [32]byte) (b blob, epoch uint64) {
	if l.beginCall(ctx) != nil {
		return blob{}, 0
	}
	defer l.calls.Done()
	l.seq.mu.Lock()
	epoch = l.seq.blobEpoch
	l.seq.mu.Unlock()
	b, err := l.findBlob(sum)
	if err == nil {
		_, err = l.readOrFlagBlob(&b)
	}
	if err != nil { // Stage then writes a new copy, which repairs the blob.
		return blob{}, 0
	}
	return b, epoch
}

// Staged returns the content of a staged blob, or events.ErrNotFound.
func (l *Log) Staged(ctx context.Context, sum [32]byte) ([]byte, error) {
	if err := l.beginCall(ctx); err != nil {
		return nil, err
	}
	defer l.calls.Done()
	for tried := (extent{}); ; {
		b, err := l.findBlob(sum)
		if err != nil {
			return nil, err
		}
		data, err := l.readOrFlagBlob(&b)
		if !errors.Is(err, events.ErrCorrupt) || b.extent == tried {
			return data, err
		}
		tried = b.extent // Reclaim or EraseStaged may have just erased this copy, so look the blob up again.
	}
}

// findBlob returns the entry of a blob; its removed method reports true if the blob does not exist.
// A blob that is not yet durable is returned with its content inline.
func (l *Log) findBlob(sum [32]byte) (b blob, err error) {
	l.seq.mu.Lock()
	known := l.seq.blob(sum)
	if known == nil {
		l.seq.mu.Unlock()
		return l.indexedBlob(sum)
	}
	defer l.seq.mu.Unlock()
	if b = *known; b.pending != nil {
		b.inline, err = frame{kind: frameBlob, body: b.pending.frames[b.offset+frameHeader : b.offset+b.size]}.content()
		b.extent, b.pending = extent{}, nil
	}
	return b, err
}

func (l *Log) indexedBlob(sum [32]byte) (blob, error) {
	key := blobKey(make([]byte, 0, blobKeyLen), &sum)
	v, err := get(l.db, key)
	if v == nil {
		return blob{}, err
	}
	return parseBlobEntry(key, v)
}

// blobSum returns the hash in a frameBlob.
func (f frame) blobSum() [32]byte { return [32]byte(f.body[8:]) }

func (f frame) content() ([]byte, error) { return f.decompress(frameBlob, blobHeaderSize) }

// readOrFlagBlob is like readBlob. Stage trusts the entries of the active generation without reading them, so it
// flags such an entry if its copy is damaged.
func (l *Log) readOrFlagBlob(b *blob) ([]byte, error) {
	data, err := l.readBlob(b)
	if !errors.Is(err, events.ErrCorrupt) {
		return data, err
	}
	l.seq.mu.Lock()
	defer l.seq.mu.Unlock()
	if entry := l.seq.active.blobs.byKey[b.sum]; entry != nil && entry.extent == b.extent {
		entry.damaged = true
	}
	return nil, err
}

// readBlob reads a blob's content and verifies it against its SHA-256.
func (l *Log) readBlob(b *blob) (data []byte, err error) {
	if b.removed() {
		return nil, events.ErrNotFound
	}
	if data = b.inline; data == nil {
		if data, err = readFrame(l.segments, b.extent, frame.content); err != nil {
			return nil, err
		}
	}
	if sha256.Sum256(data) != b.sum {
		return nil, fmt.Errorf("%w: blob %x does not match its SHA-256", events.ErrCorrupt, b.sum)
	}
	return data, nil
}
