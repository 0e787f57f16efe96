package logcopy

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blobs"
	"github.com/shardy-network/orchestrator/projections"
)

// checkDamage returns an error if an event refers to content that exists only in a damaged pack. The
// target must already have all intact content.
func (c *copier) checkDamage(ctx context.Context, target *blobs.Store) (err error) {
	source, err := c.openStore(ctx, c.Source)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, source.Close()) }()
	either := eitherStore{source, target}
	referenced, err := projections.References(ctx, ownLog{c.Source.Log, c}, withoutLost{either})
	if err == nil {
		sums := slices.Collect(maps.Keys(referenced))
		err = c.inParallel(ctx, len(sums), func(ctx context.Context, i int) error {
			_, err := either.Get(ctx, sums[i], events.MaxStagedBytes)
			if errors.Is(err, blobs.ErrNotFound) || errors.Is(err, blobs.ErrTooLarge) {
				return nil // The hash does not name small content.
			}
			return err
		})
	}
	if errors.Is(err, blobs.ErrCorrupt) {
		return fmt.Errorf("%w. An event refers to this content. Restore the file from a backup of the blob store, "+
			"or move it out of the blob store to give up its content, and run the command again", err)
	}
	return err
}

// eitherStore reads a blob from the target, or from the source if the target lacks it.
type eitherStore struct{ source, target *blobs.Store }

func (e eitherStore) Get(ctx context.Context, sum [32]byte, limit int64) ([]byte, error) {
	data, err := e.target.Get(ctx, sum, limit)
	if errors.Is(err, blobs.ErrNotFound) {
		return e.source.Get(ctx, sum, limit)
	}
	return data, err
}

// withoutLost reads a missing manifest as an empty one. It has been given up, so it protects nothing.
type withoutLost struct{ eitherStore }

func (s withoutLost) Get(ctx context.Context, sum [32]byte, limit int64) ([]byte, error) {
	data, err := s.eitherStore.Get(ctx, sum, limit)
	if errors.Is(err, blobs.ErrNotFound) {
		return nil, nil
	}
	return data, err
}
