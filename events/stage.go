package events

import (
	"context"
	"crypto/sha256"
	"fmt"
)

// Stager is an optional interface for storing small blobs alongside the events, so that one sync
// makes both durable.
type Stager interface {
	// Stage copies a blob and returns without waiting for it to be durable. Every Append that
	// begins after Stage has returned MUST fail unless the blob becomes durable with it or before
	// it. Staging a blob that is already stored is allowed, and is cheap.
	Stage(ctx context.Context, b Blob) error
	// Staged returns the content of a staged blob, or ErrNotFound.
	Staged(ctx context.Context, sum [32]byte) ([]byte, error)
}

// SyncStaged returns when the blobs that were staged through log before the call are durable. On a
// remote log, only the appends of the same client imply that. A client MUST therefore call SyncStaged
// before another process may append an event that refers to one of those blobs.
func SyncStaged(ctx context.Context, log Atomic) error {
	_, err := log.AppendAll(ctx, Batch{Stream: "blobs", Want: Any}) // It has no events, and its expectation always holds.
	return err
}

// MaxStagedBytes is the maximum size of a staged blob.
const MaxStagedBytes = 64 << 10

// Blob is content together with its SHA-256. Only NewBlob creates one, so the hash can be trusted
// without computing it again.
type Blob struct {
	sum  [32]byte
	data []byte
}

// NewBlob hashes data, which MUST NOT change while the blob is in use.
func NewBlob(data []byte) Blob { return Blob{sha256.Sum256(data), data} }

// Sum returns the SHA-256 of the content, which identifies the blob.
func (b Blob) Sum() [32]byte { return b.sum }

// Data returns the content.
func (b Blob) Data() []byte { return b.data }

// CheckStaged returns an error if b is too large to be staged or was not created by NewBlob.
func CheckStaged(b Blob) error {
	switch {
	case len(b.data) > MaxStagedBytes:
		return fmt.Errorf("%w: a blob of %d bytes exceeds the size limit for staged blobs", ErrTooLarge, len(b.data))
	case b.sum == [32]byte{}:
		return fmt.Errorf("%w: the blob has no hash; create it with NewBlob", ErrInvalid)
	}
	return nil
}

// Eraser is an optional interface of a Stager for removing blobs without a trace.
type Eraser interface {
	// EraseStaged removes blobs. When it returns nil, no file of the log holds a copy of their
	// content, and a crash MUST NOT bring one back. It MUST NOT change events or their positions.
	// It ignores blobs that do not exist. A blob that is staged during the call may remain.
	EraseStaged(ctx context.Context, sums [][32]byte) error
}

// Purger is an optional interface of an Eraser for erasing more blobs than fit into one call. If the blobs of several
// calls share the log's files, each file is then rewritten once, and not once for each call.
type Purger interface {
	// RemoveStaged is like EraseStaged, but the log's files may keep the content until PurgeStaged is called for the
	// series, which is a number that the caller chooses.
	RemoveStaged(ctx context.Context, series uint64, sums [][32]byte) error
	// PurgeStaged completes the calls of a series that have returned nil, also those of other processes and those before
	// a crash. It MUST NOT remove a blob that was staged again since, so it can be called at any time.
	PurgeStaged(ctx context.Context, series uint64) error
}

// Forgetter is an optional interface of a Stager that remembers blobs which another process can erase.
type Forgetter interface {
	// ForgetStaged makes the next Stage or Staged of each blob reach the server. It MUST NOT block,
	// and MUST NOT lose a blob that is not yet durable.
	ForgetStaged(sums [][32]byte)
}
