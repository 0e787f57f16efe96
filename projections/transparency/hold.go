package transparency

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/shardy-network/orchestrator/events"
)

// ErrAhead says that others keep a checkpoint of a longer log: this one is an older copy, or was not read to its end yet.
var ErrAhead = errors.New("log is shorter than a signed checkpoint of it")

// Hold holds the tree against a checkpoint of this log that somebody else keeps, as the ledger does. A tree that leads
// elsewhere stops with ErrHistory, as it does for checkpoints of its own. One that is shorter answers with ErrAhead and
// signs nothing until it is there: two checkpoints of one size with different roots are evidence against its key.
func (t *Tree) Hold(ctx context.Context, size int64, root tlog.Hash) error {
	s, err := t.flushIfReached(size, root)
	if err != nil {
		return err
	}
	e, err := t.tilesOf(ctx, s, false).edgeAt(size)
	if err != nil {
		return err
	}
	if e.root() == root {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.stop(externalMismatch(size))
	return t.stopped
}

// reached is the live tree, written down, if it has so many leaves.
func (t *Tree) flushIfReached(size int64, root tlog.Hash) (*storedTree, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case t.key == nil:
		return nil, ErrReadOnly
	case t.closed:
		return nil, events.ErrClosed
	case t.stopped != nil:
		return nil, t.stopped
	case size > t.live.size:
		if t.ahead == nil {
			t.opts.Logger.Error("the log is shorter than it was: nothing is signed until it is as long again", "records", t.live.size, "signed_before", size)
		}
		t.ahead = &Checkpoint{Size: size, Root: root}
		return nil, t.signingError()
	}
	if err := t.write(); err != nil {
		return nil, fmt.Errorf("tree: %w", err)
	}
	return &storedTree{dir: t.dir, edge: t.live.clone(), positions: slices.Clip(t.positions), at: t.at}, nil
}

// silence is why nothing is signed now. It must be called with the lock held.
func (t *Tree) signingError() error {
	if t.stopped == nil && t.ahead != nil {
		return fmt.Errorf("%w: %d records, %d were signed", ErrAhead, t.live.size, t.ahead.Size)
	}
	return t.stopped
}

func externalMismatch(size int64) error {
	return fmt.Errorf("%w: of %d leaves, which others keep", ErrHistory, size)
}
