package transparency

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io/fs"

	"github.com/shardy-network/orchestrator/events"
)

// load reads the stored tree and compares it with the log.
func (t *Tree) load(ctx context.Context) error {
	restored, err := t.followRestore(ctx)
	if err != nil && !errors.Is(err, events.ErrCorrupt) {
		return err
	}
	if err != nil {
		t.stop(err) // The origin is unknown.
	}
	if restored == nil {
		if err := t.loadScope(ctx); err != nil {
			return err
		}
	}
	if err := t.loadFiles(ctx); err != nil || restored == nil || t.key == nil {
		return err
	}
	return t.HoldPublished(ctx, restored)
}

func (t *Tree) loadFiles(ctx context.Context) error {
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
	if errors.Is(err, errMismatch) && t.stopped == nil && s.edge.size >= t.signedSize() {
		found, rerr := t.relocate(ctx, s)
		if rerr != nil {
			return rerr
		}
		if found {
			err = t.restore(ctx, s)
		}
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
	if errors.Is(err, ErrHistory) || errors.Is(err, ErrBeyond) || errors.Is(err, ErrDamaged) || errors.Is(err, fs.ErrNotExist) ||
		errors.Is(err, ErrGone) || errors.Is(err, errMisplacedGap) {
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
		t.matched = last.Checkpoint.Size
		t.publish(last, e)
	}
	r, err := t.lastLeaf(ctx, t.log, s)
	if err != nil {
		return err
	}
	// The tree resumes after its last leaf, because s.at may be a position in another copy of the log.
	t.at, t.writtenAt, t.watch.earlier = r.Pos, r.Pos, t.watch.isEarlier(&r)
	t.firstTile.Store(s.edge.firstTile)
	return nil
}

// lastLeaf compares the leaves of the last tile of s with the log, and returns the record of the
// last one, which may be a gap. It starts one tile earlier, so that it also checks a stored position.
func (t *Tree) lastLeaf(ctx context.Context, log Log, s *storedTree) (events.Record, error) {
	size := s.edge.size
	if size == 0 {
		return events.Record{}, nil
	}
	first := (size - 1) &^ (tileWidth - 1)
	want, err := t.tilesOf(ctx, s, false).tile(0, first>>tileHeight)
	if err != nil {
		return events.Record{}, asMismatch(err)
	}
	i := max(0, first-tileWidth)
	after := positionBefore(s.positions, i)
	located := size < tileWidth // whether a record has confirmed the stored positions
	for p, err := range piecesFrom(ctx, log, s.positions, i) {
		switch {
		case err != nil && after > 0 && !errors.Is(err, events.ErrUnavailable) && ctx.Err() == nil:
			// A server may refuse a position of another copy of the log.
			return events.Record{}, fmt.Errorf("%w: read after position %d: %w", errMismatch, after, err)
		case err != nil:
			return events.Record{}, asMismatch(fmt.Errorf("read the log: %w", err))
		case p.end() > size || p.end() == size && p.resume != p.record.Pos:
			return events.Record{}, fmt.Errorf("%w: it ends within the gap at position %d", errMismatch, p.record.Pos)
		}
		if p.index >= first {
			if h, known := want.node(p.Height, int(p.index-first)); !known || h != p.Hash {
				return events.Record{}, fmt.Errorf("%w: leaf %d differs from %s", errMismatch, p.index, recordName(p.record))
			}
		}
		i = p.end()
		if i%tileWidth == 0 && !p.dropped {
			if p.record.Pos != s.positions[p.index>>tileHeight] {
				return events.Record{}, fmt.Errorf("%w: leaf %d has moved to position %d", errMismatch, p.index, p.record.Pos)
			}
			located = true
		}
		if i == size && !located && p.record.Pos != s.at {
			return events.Record{}, fmt.Errorf("%w: no record confirms its positions", errMismatch)
		}
		if i == size {
			return *p.record, nil
		}
	}
	return events.Record{}, fmt.Errorf("%w: the log has %d records, but the tree has %d leaves", errMismatch, i, size)
}

// relocate finds the leaves of s by counting from the start of the log, and gives s their
// positions, which differ in a copy of the log. It reports false, and changes nothing, unless the
// records reproduce the root of s.
func (t *Tree) relocate(ctx context.Context, s *storedTree) (bool, error) {
	var e edge
	var positions []events.Position
	var at events.Position
	err := new(counter).scan(ctx, t.log, 0, func(p piece) error {
		if p.end() > s.edge.size {
			return errStopScan
		}
		e.put(p, nil)
		at = p.resume
		if e.size%tileWidth == 0 {
			positions = append(positions, at)
		}
		return nil
	})
	if err != nil && !errors.Is(err, errStopScan) && !errors.Is(err, events.ErrCorrupt) {
		return false, fmt.Errorf("read the log: %w", err)
	}
	if e.size != s.edge.size || e.root() != s.edge.root() {
		return false, nil
	}
	s.positions, s.at = positions, at
	s.edge.firstTile = max(s.edge.firstTile, e.firstTile)
	if t.key == nil {
		return true, nil
	}
	t.opts.Logger.Info("found the leaves of the Merkle tree at other positions of the log", "leaves", e.size)
	// After a crash between these writes, the next start relocates or rebuilds the tree.
	if err := t.dir.replace(positionsFile, encodePositions(positions)); err != nil {
		return false, err
	}
	return true, t.dir.replace(edgeFile, encodeEdge(s.edge, at))
}

// findContradiction reads the whole log and compares it with the checkpoints, without writing
// anything. The first result is an ErrHistory for the first checkpoint that does not match, or nil.
// It skips a checkpoint that ends within a dropped subtree, as checkLive does.
// The second result reports a failure to read the log.
func findContradiction(ctx context.Context, log Log, s *storedTree, kept []Kept) (error, error) {
	if len(kept) == 0 {
		return nil, nil
	}
	c := newComparer(s, kept, nil, defaultMaxFound)
	if err := c.compareLog(ctx, log, VerifyOptions{}); err != nil {
		return nil, fmt.Errorf("read the log: %w", err)
	}
	for _, m := range c.checks {
		if m.matches || m.skipped {
			continue
		}
		err := fmt.Errorf("%w: the checkpoint of %d leaves", ErrHistory, m.checkpoint.Size)
		for _, f := range c.found.kept {
			if f.Kind != Tile && f.Kind != Unannounced {
				return fmt.Errorf("%w: %s", err, f), nil
			}
		}
		return err, nil
	}
	return nil, nil
}
