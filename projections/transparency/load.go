package transparency

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io/fs"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/shardy-network/orchestrator/events"
)

// load reads the stored tree and compares it with the log.
func (t *Tree) load(ctx context.Context) error {
	var server ed25519.PublicKey
	if t.key != nil {
		server = t.key.Public().(ed25519.PublicKey)
	}
	kept, good, err := readKept(t.dir, server)
	t.kept, t.keptBytes = kept, int64(good)
	if err != nil {
		if !errors.Is(err, ErrCheckpoint) && !errors.Is(err, ErrSignature) {
			return err
		}
		t.stop(err)
	}
	s, err := readStored(t.dir)
	if err != nil && !errors.Is(err, ErrDamaged) {
		return err
	}
	if err == nil {
		err = t.restore(ctx, s)
	}
	if err == nil || t.stopped != nil {
		return nil
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if !errors.Is(err, ErrDamaged) && !errors.Is(err, errMismatch) {
		return err
	}
	// The stored tree is unusable. Before overwriting any of it, check that the log still matches
	// the signed checkpoints. If it does not, the old tiles may be needed to identify the changed
	// record.
	t.opts.Logger.Warn("stored Merkle tree is unusable; reading the whole log", "error", err)
	if t.key == nil {
		return err
	}
	other, err := findContradiction(ctx, t.log, s, t.kept)
	if err != nil {
		return err
	}
	if other != nil {
		t.stop(other)
	}
	t.resetLive()
	return nil
}

// errMismatch means that the stored tree does not match the log or the checkpoints.
var errMismatch = errors.New("stored tree does not match")

// asMismatch wraps an error about the tree's own files in errMismatch. It returns errors from
// reading the log unchanged.
func asMismatch(err error) error {
	if errors.Is(err, ErrHistory) || errors.Is(err, ErrBeyond) || errors.Is(err, ErrDamaged) || errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w: %w", errMismatch, err)
	}
	return err
}

// restore makes the stored tree s the in-memory tree and publishes the latest checkpoint. It fails
// if s does not match that checkpoint, or if the leaves of its last tile do not match the log.
func (t *Tree) restore(ctx context.Context, s *storedTree) error {
	t.live, t.at, t.positions, t.written, t.writtenAt = s.edge, s.at, s.positions, s.edge.size, s.at
	n := len(t.kept)
	if n > 0 {
		last := t.kept[n-1]
		e, err := t.tilesOf(ctx, s, false).edgeAt(last.Checkpoint.Size)
		if err != nil {
			return asMismatch(err)
		}
		if e.root() != last.Checkpoint.Root {
			return fmt.Errorf("%w: its root differs from the checkpoint of %d leaves", errMismatch, last.Checkpoint.Size)
		}
		t.checked = n
		t.publish(last, e)
	}
	return t.verifyLastTile(ctx, s)
}

// verifyLastTile compares the leaves of the last tile with the log.
func (t *Tree) verifyLastTile(ctx context.Context, s *storedTree) error {
	size := s.edge.size
	if size == 0 {
		return nil
	}
	first := (size - 1) &^ (tileWidth - 1)
	want, err := t.tilesOf(ctx, s, false).tile(0, first>>tileHeight)
	if err != nil {
		return asMismatch(err)
	}
	i := 0
	var buf []byte
	var h tlog.Hash
	for r, err := range t.log.ReadAll(ctx, positionBefore(s.positions, first), events.Filter{}) {
		if err != nil {
			return fmt.Errorf("read the log: %w", err)
		}
		if h, buf = hashLeaf(buf, &r); h != want[i] {
			return fmt.Errorf("%w: leaf %d differs from %s", errMismatch, first+int64(i), recordName(&r))
		}
		if i++; i == len(want) {
			return nil
		}
	}
	return fmt.Errorf("%w: the log has %d records, but the tree has %d leaves", errMismatch, first+int64(i), size)
}

// findContradiction reads the whole log and compares it with the checkpoints, without writing
// anything. The first result is an ErrHistory for the first checkpoint that does not match, or nil.
// The second reports a failure to read the log.
func findContradiction(ctx context.Context, log Log, s *storedTree, kept []Kept) (error, error) {
	if len(kept) == 0 {
		return nil, nil
	}
	c := newComparer(s, kept, nil, defaultMaxFound)
	broken := scan(ctx, log, 0, 0, c.addLeaves)
	if broken != nil && !errors.Is(broken, events.ErrCorrupt) {
		return nil, fmt.Errorf("read the log: %w", broken)
	}
	c.finish(broken)
	for _, m := range c.checks {
		if m.matches {
			continue
		}
		err := fmt.Errorf("%w: the checkpoint of %d leaves", ErrHistory, m.checkpoint.Size)
		for _, f := range c.found.kept {
			if f.Kind != Tile {
				return fmt.Errorf("%w: %s", err, f), nil
			}
		}
		return err, nil
	}
	return nil, nil
}
