package operator

import (
	"context"
	"io"

	"github.com/shardy-network/orchestrator/events/blobs"
)

// renewer is a blob store whose unused content can be garbage-collected while the API runs.
type renewer interface {
	Renew(ctx context.Context, sum [32]byte) (size int64, err error)
}

var _ renewer = (*blobs.Store)(nil)

// renew returns the size of a blob that a caller is about to use, and protects the blob from being
// collected as old and unused.
func (cs *contentStore) renew(ctx context.Context, sum [32]byte) (int64, error) {
	if store, ok := cs.blobs.(renewer); ok {
		return store.Renew(ctx, sum)
	}
	content, size, err := cs.blobs.Open(ctx, sum)
	if err != nil {
		return 0, err
	}
	return size, content.Close()
}

// putAgain protects a small blob from garbage collection by storing it again. renew is not enough,
// because a small blob may be stored in the event log, and a log server can be stopped and cleared
// of unused blobs between the blob's upload and its use.
func (cs *contentStore) putAgain(ctx context.Context, sum [32]byte) error {
	content, _, err := cs.blobs.Open(ctx, sum)
	if err != nil {
		return err
	}
	defer content.Close()
	data, err := io.ReadAll(content)
	if err == nil {
		_, err = cs.blobs.Put(ctx, data)
	}
	return err
}
