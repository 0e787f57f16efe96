package events

import (
	"context"
	"crypto/sha256"
	"fmt"
)

// Stager is the optional power to keep small blobs beside the events and make both durable with one sync.
type Stager interface {
	// Stage takes a copy of a blob and returns at once. Every Append that begins after Stage
	// returned MUST fail if the blob does not become durable with it or before it. Staging what is there is free.
	Stage(ctx context.Context, b Blob) error
	// Staged returns what Stage kept, or ErrNotFound.
	Staged(ctx context.Context, sum [32]byte) ([]byte, error)
}

// MaxStagedBytes bounds one staged blob.
const MaxStagedBytes = 64 << 10

// Blob is content with its SHA-256. Only NewBlob makes one, so that nobody has to hash it again.
type Blob struct {
	sum  [32]byte
	data []byte
}

// NewBlob hashes data, which MUST NOT change while the blob is used.
func NewBlob(data []byte) Blob { return Blob{sha256.Sum256(data), data} }

// Sum is the blob's name.
func (b Blob) Sum() [32]byte { return b.sum }

// Data is its content.
func (b Blob) Data() []byte { return b.data }

// CheckStaged refuses a blob that no Stager takes.
func CheckStaged(b Blob) error {
	switch {
	case len(b.data) > MaxStagedBytes:
		return fmt.Errorf("%w: blob of %d bytes", ErrTooLarge, len(b.data))
	case b.sum == [32]byte{}:
		return fmt.Errorf("%w: blob without a name", ErrInvalid)
	}
	return nil
}
