package transparency

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/mod/sumdb/tlog"
)

// ErrAhead means that an external checkpoint covers more records than the tree has. Either the log
// is an older copy, or the tree has not caught up with it yet.
var ErrAhead = errors.New("log is shorter than one of its signed checkpoints")

// Hold compares the tree with an external checkpoint of this log, such as one anchored in the
// ledger. If the roots differ, the tree stops with ErrHistory, as it does for its own checkpoints.
// If the tree is shorter, Hold returns ErrAhead, and the tree signs nothing until it has reached
// that size. This keeps the server from signing a second root for the same size, which would be
// evidence of misbehaviour by the key's owner. The same holds, with ErrGone, for a checkpoint that
// ends within a dropped subtree, until a later one matches.
func (t *Tree) Hold(ctx context.Context, size int64, root tlog.Hash) error {
	s, err := t.flushIfReached(size, root)
	if err != nil {
		return err
	}
	differs, err := t.compareStored(ctx, s, Checkpoint{Size: size, Root: root})
	if err != nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if differs {
		t.stop(externalMismatch(size))
		return t.stopped
	}
	if size > t.matched {
		return errSkipped(size)
	}
	return nil
}

// compareStored is like contradicts for a checkpoint that the snapshot s covers. The caller must not hold t.mu.
func (t *Tree) compareStored(ctx context.Context, s *storedTree, c Checkpoint) (differs bool, _ error) {
	e, err := t.tilesOf(ctx, s, false).edgeAt(c.Size)
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case errors.Is(err, ErrGone):
		t.skipped = max(t.skipped, c.Size)
		t.reportShort()
	case err != nil:
		return false, err
	case e.root() != c.Root:
		return true, nil
	default:
		t.matched = max(t.matched, c.Size)
	}
	return false, nil
}

// flushIfReached writes the in-memory tree to storage and returns a snapshot of it, if it has at
// least size leaves. Otherwise it records the external checkpoint with the given size and root in
// t.ahead, and returns ErrAhead.
func (t *Tree) flushIfReached(size int64, root tlog.Hash) (*storedTree, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := cmp.Or(t.writable(), t.stopped); err != nil {
		return nil, err
	}
	if size > t.live.size {
		if t.ahead == nil {
			t.opts.Logger.Error("the log is shorter than a signed checkpoint; signing is suspended until the log reaches that size", "records", t.live.size, "signed_before", size)
		}
		t.ahead = &Checkpoint{Size: size, Root: root}
		return nil, t.signingError()
	}
	if err := t.write(); err != nil {
		return nil, fmt.Errorf("tree: %w", err)
	}
	return &storedTree{dir: t.dir, edge: t.live.clone(), positions: slices.Clip(t.positions), at: t.at}, nil
}

// signingError returns the reason why the tree cannot sign, or nil. The caller must hold t.mu.
func (t *Tree) signingError() error {
	if t.stopped == nil && t.ahead != nil {
		return fmt.Errorf("%w: it has %d records, but %d were signed", ErrAhead, t.live.size, t.ahead.Size)
	}
	return cmp.Or(t.stopped, t.shortError())
}

func externalMismatch(size int64) error {
	return fmt.Errorf("%w: the external checkpoint of %d leaves has a different root", ErrHistory, size)
}
