package operator

import (
	"context"
	"io"

	"github.com/shardy-network/orchestrator/events/blobs"
)

// renewer is a store whose unused content can be swept while the API runs.
type renewer interface {
	Renew(ctx context.Context, sum [32]byte) (size int64, err error)
}

var _ renewer = (*blobs.Store)(nil)

// renew returns the size of content that a caller is about to rely on, and keeps a sweep from removing it as old and unused.
func (a *API) renew(ctx context.Context, sum [32]byte) (int64, error) {
	if store, ok := a.deps.Blobs.(renewer); ok {
		return store.Renew(ctx, sum)
	}
	content, size, err := a.deps.Blobs.Open(ctx, sum)
	if err != nil {
		return 0, err
	}
	return size, content.Close()
}

// putAgain renews small content, which may be in the log. A log server can be stopped and swept between an upload and its use.
func (a *API) putAgain(ctx context.Context, sum [32]byte) error {
	content, _, err := a.deps.Blobs.Open(ctx, sum)
	if err != nil {
		return err
	}
	defer content.Close()
	data, err := io.ReadAll(content)
	if err == nil {
		_, err = a.deps.Blobs.Put(ctx, data)
	}
	return err
}
