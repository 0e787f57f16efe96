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

// Stage copies a blob into the log, ordered before every append that starts later. It does not wait
// for the sync, only for space in the open group.
func (l *Log) Stage(ctx context.Context, content events.Blob) error {
	if err := events.CheckStaged(content); err != nil {
		return err
	}
	var stored blob
	var epoch uint64
	if len(content.Data()) >= lookupBytes {
		stored, epoch = l.findIntactBlob(ctx, content.Sum())
	}
	now := time.Now().UnixMicro()
	if err := l.seq.lockForWrite(ctx); err != nil {
		return err
	}
	defer l.seq.unlockAndWake()
	l.seq.stageBlob(content, now, stored, epoch)
	return nil
}

// findIntactBlob returns the entry of a blob if it can be read and matches its hash, and the zero
// blob otherwise. The entry is valid as long as sequencer.blobEpoch equals the returned epoch.
func (l *Log) findIntactBlob(ctx context.Context, sum [32]byte) (b blob, epoch uint64) {
	if l.life.beginCall(ctx) != nil {
		return blob{}, 0
	}
	defer l.life.endCall()
	epoch = l.seq.currentBlobEpoch()
	b, err := l.seq.findBlob(sum)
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
	if err := l.life.beginCall(ctx); err != nil {
		return nil, err
	}
	defer l.life.endCall()
	for tried := (extent{}); ; {
		b, err := l.seq.findBlob(sum)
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

// blobSum returns the hash in a frameBlob.
func (f frame) blobSum() [32]byte { return [32]byte(f.body[8:]) }

func (f frame) content() ([]byte, error) { return f.decompress(frameBlob, blobHeaderSize) }

// readOrFlagBlob is like readBlob. Stage trusts the entries of the active generation without reading them, so it
// flags such an entry if its copy is damaged.
func (l *Log) readOrFlagBlob(b *blob) ([]byte, error) {
	data, err := l.segments.readBlob(b)
	if !errors.Is(err, events.ErrCorrupt) {
		return data, err
	}
	l.seq.flagDamaged(b)
	return nil, err
}

// readBlob reads a blob's content and verifies it against its SHA-256.
func (s *segments) readBlob(b *blob) (data []byte, err error) {
	if b.removed() {
		return nil, events.ErrNotFound
	}
	data = b.inline
	if data == nil {
		if data, err = readFrame(s, b.extent, frame.content); err != nil {
			return nil, err
		}
	}
	if sha256.Sum256(data) != b.sum {
		return nil, fmt.Errorf("%w: blob %x does not match its SHA-256", events.ErrCorrupt, b.sum)
	}
	return data, nil
}
