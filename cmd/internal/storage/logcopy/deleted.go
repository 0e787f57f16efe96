package logcopy

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/shardy-network/orchestrator/events/blobs"
	"github.com/shardy-network/orchestrator/projections"
)

// readErasures finds the content that is deleted according to the source.
func (c *copier) readErasures(ctx context.Context) (err error) {
	store, err := c.openStore(ctx, c.Source)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, store.Close()) }()
	return c.retry(ctx, func() (err error) {
		c.erased, err = projections.ReadErasures(ctx, c.Source.Log, store)
		return err
	})
}

// eraseInTarget removes the deleted content from the target log. A log that the deployment has used before, or that an
// interrupted copy has filled, still has the content that was deleted since.
//
// It leaves the bucket alone. The deletions have reached that, and an orchestrator that has returned to the source may
// be storing the same content there again.
func (c *copier) eraseInTarget(ctx context.Context) (err error) {
	logOnly, err := blobs.Open(ctx, "mem://", blobs.Options{Log: c.Target.Log})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, logOnly.Close()) }()
	sums := slices.Collect(maps.Keys(c.erased))
	return c.retry(ctx, func() error { return logOnly.Erase(ctx, sums) })
}
