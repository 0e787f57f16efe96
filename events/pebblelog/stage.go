package pebblelog

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"time"

	"github.com/shardy-network/orchestrator/events"
)

// lookupBytes is from which size on a blob is looked for in the engine before it is written: a smaller one is written faster
// than it is found. Reclaim erases such copies.
const lookupBytes = 4 << 10

// blob says where a staged blob lies.
type blob struct {
	sum     [32]byte
	micros  int64  // when it was staged last
	extent         // of its frame; zero: it was removed, or is inline
	pending *group // not nil: it is on its way to the disk, and its offset is one in the group's frames
	inline  []byte // of formats 1 and 2, which kept the content in the engine
}

func (b *blob) removed() bool { return b.size == 0 && b.inline == nil }

// blob returns what the generations know of a blob, or nil. The desk must be locked.
func (seq *sequencer) blob(sum [32]byte) *blob {
	if b := seq.active.blobs.byKey[sum]; b != nil {
		return b
	}
	return seq.previous.blobs.byKey[sum]
}

// note enters a blob in the young generation. The desk must be locked.
func (seq *sequencer) addBlob(b blob) *blob {
	entry := seq.active.blobs.add(b.sum)
	*entry = b
	return entry
}

// Stage takes a copy of a blob and places it before every append that begins later. It does not wait
// for the disk, only for room in the open group.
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
	case b != nil && !b.removed():
		b.micros = now
	case stored.size > 0 && epoch == seq.blobEpoch:
		stored.micros = now
		seq.addBlob(stored)
		seq.active.bytes++ // the index has something to learn
	default:
		g, from := seq.open, len(seq.open.frames)
		g.frames = appendFrame(g.frames, frameBlob, func(b []byte) []byte {
			return appendCompressed(append(le.AppendUint64(b, uint64(now)), sum[:]...), data)
		})
		at := extent{address{offset: uint32(from)}, uint32(len(g.frames) - from)}
		g.blobs = append(g.blobs, seq.addBlob(blob{sum: sum, micros: now, extent: at, pending: g}))
	}
	return nil
}

// soundCopy looks for a blob that is durable and readable. What it finds holds while desk.forgotten stays as returned.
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
		_, err = l.readBlob(&b)
	}
	if err != nil { // a new copy mends that
		return blob{}, 0
	}
	return b, epoch
}

// Staged returns what Stage kept.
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
		data, err := l.readBlob(&b)
		if !errors.Is(err, events.ErrCorrupt) || b.extent == tried {
			return data, err
		}
		tried = b.extent // Reclaim may just have erased this copy
	}
}

// findBlob says where a blob lies, or that it is removed. One that is on its way to the disk comes inline.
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

func (f frame) content() ([]byte, error) { return f.decompress(frameBlob, blobHeaderSize) }

// content reads a blob and holds it against its name.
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
		return nil, fmt.Errorf("%w: blob %x is not what its name says", events.ErrCorrupt, b.sum)
	}
	return data, nil
}
