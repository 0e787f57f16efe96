package operator

import (
	"cmp"
	"context"
	"fmt"
	"io"

	"github.com/shardy-network/orchestrator/actors/access"
	"github.com/shardy-network/orchestrator/events/blobs"
	"github.com/shardy-network/orchestrator/gateway/operator/internal/ownership"
	"github.com/shardy-network/orchestrator/projections/holdings"
)

// checkOwner returns its argument unknown if the caller may not refer to this content in the
// tenant's work. Call it before reading the store, and pass the error for missing content as
// unknown, so that the refusal does not reveal whether the content exists. Admins and operators can
// read all content, so they may refer to all of it.
func (cs *contentStore) checkOwner(ctx context.Context, tenant string, sum []byte, unknown error) error {
	c := callerOf(ctx)
	if !c.Is(access.Client) {
		return nil
	}
	owns, err := cs.owners.Owns(ctx, [32]byte(sum), tenant, c.owner, ownership.Everyone)
	if !owns {
		return cmp.Or(err, unknown)
	}
	return nil
}

// holdingsOf returns the deleter's index, or one in memory if there is no deleter.
func holdingsOf(deps Deps) ownership.Holdings {
	switch {
	case deps.Deleter == nil:
		return holdings.New(deps.Log, indexedBlobs{Blobs: deps.Blobs})
	case deps.ContentUser == nil:
		return deps.Deleter.Holdings()
	}
	return delegatedHoldings{Holdings: deps.Deleter.Holdings(), user: deps.ContentUser}
}

// delegatedHoldings applies Deps.ContentUser.
type delegatedHoldings struct {
	ownership.Holdings
	user func(ctx context.Context, sum [32]byte, tenants []string) (string, error)
}

func (h delegatedHoldings) User(ctx context.Context, sum [32]byte, tenants []string) (string, error) {
	return h.user(ctx, sum, tenants)
}

// indexedBlobs implements holdings.Blobs.
type indexedBlobs struct{ Blobs }

func (b indexedBlobs) Get(ctx context.Context, sum [32]byte, limit int64) ([]byte, error) {
	content, size, err := b.Open(ctx, sum)
	if err != nil {
		return nil, err
	}
	defer content.Close()
	if size > limit {
		return nil, fmt.Errorf("%w: %d bytes, but the limit is %d", blobs.ErrTooLarge, size, limit)
	}
	data, err := io.ReadAll(content)
	if err != nil { // The bytes may not match their hash.
		return nil, err
	}
	return data, nil
}

func (b indexedBlobs) Size(ctx context.Context, sum [32]byte) (int64, error) {
	content, size, err := b.Open(ctx, sum)
	if err != nil {
		return 0, err
	}
	return size, content.Close()
}
