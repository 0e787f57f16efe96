package deleter

import (
	"cmp"
	"context"

	"github.com/shardy-network/orchestrator/actors/deletion"
)

// This file lets a large deletion rewrite each of the log's files once. The blobs of different rounds share files, and
// a small blob has another copy wherever a later result has repeated it. The rounds therefore only remove their blobs,
// and the deletion purges the files before it finishes.

const (
	// largeFrom is the number of erased blobs from which a deletion is large. Its first round is usually full, unless
	// some blobs were spared.
	largeFrom = deletion.MaxRound / 2
	// purgeRules is the first version of the rules whose members purge a deletion that they have taken over.
	purgeRules = 8
)

// seriesOf returns the number under which the store lists what a deletion and its retries have left. Each deletion has
// its own, so that a file which cannot be replaced fails only the deletions whose content it holds.
func seriesOf(s *deletion.State) uint64 { return cmp.Or(s.Request.Retries, s.Request.Number) }

// eraseRound removes the blobs of the current round. One that makes space for further releases must free it at once.
func (d *Deleter) eraseRound(ctx context.Context, s *deletion.State) error {
	allPurge := d.cfg.Rules == nil || d.cfg.Rules() >= purgeRules
	if allPurge && d.attempt.erasing && s.ErasedBlobs >= d.largeFrom {
		return d.gate.store.Remove(ctx, seriesOf(s), s.Sums)
	}
	return d.gate.store.Erase(ctx, s.Sums)
}

// purge erases what the rounds of this deletion, or of its earlier attempts, may have left. It depends only on the log,
// because those may have run in another process.
func (d *Deleter) purge(ctx context.Context, s *deletion.State) error {
	if s.ErasedBlobs < d.largeFrom && s.Request.Retries == 0 {
		return nil
	}
	return d.gate.store.Purge(ctx, seriesOf(s))
}
