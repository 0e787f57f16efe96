package deleter

import (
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

// defersPurge reports whether the current round may leave its content in the log's files. A round that makes space
// for further releases must not.
func (d *Deleter) defersPurge(s *deletion.State) bool {
	allPurge := d.cfg.Rules == nil || d.cfg.Rules() >= purgeRules
	return allPurge && d.attempt.erasing && s.ErasedBlobs >= d.largeFrom
}

// purge erases what the rounds of this deletion, or of its earlier attempts, may have left. It depends only on the log,
// because those may have run in another process. A small deletion is thus not failed by a file that only a large one
// needs to replace.
func (d *Deleter) purge(ctx context.Context, s *deletion.State) error {
	if s.ErasedBlobs < d.largeFrom && s.Request.Retries == 0 {
		return nil
	}
	return d.gate.store.Purge(ctx)
}
