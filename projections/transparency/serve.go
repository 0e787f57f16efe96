package transparency

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sort"
	"time"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
)

// Latest returns the latest published checkpoint as a signed note, or ErrNone.
func (t *Tree) Latest() ([]byte, error) {
	h, err := t.published()
	if err != nil {
		if reason := t.Err(); reason != nil {
			err = fmt.Errorf("%w: %v", err, reason)
		}
		return nil, err
	}
	return slices.Clone(h.kept.Signed), nil
}

// Kept returns the stored checkpoints, oldest first.
func (t *Tree) Kept() []Kept {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Clone(t.kept)
}

// Sign writes and signs all applied records immediately, and returns the latest checkpoint.
func (t *Tree) Sign(context.Context) (Kept, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := cmp.Or(t.writable(), t.signingError()); err != nil {
		return Kept{}, err
	}
	if err := t.flushAndSign(); err != nil {
		return Kept{}, fmt.Errorf("tree: %w", err)
	}
	t.signal() // There may be tiles to prune.
	h, err := t.published()
	if err != nil {
		return Kept{}, err
	}
	return h.kept, nil
}

func (t *Tree) published() (*head, error) {
	if h := t.head.Load(); h != nil {
		return h, nil
	}
	return nil, ErrNone
}

// IndexOf returns the leaf index of the record at pos. It returns ErrNotLeaf if there is no such
// record, ErrGone if it was dropped, and ErrBeyond if no checkpoint covers it yet. It reads up to 256 records.
func (t *Tree) IndexOf(ctx context.Context, pos events.Position) (int64, error) {
	h, err := t.published()
	if err != nil {
		return 0, err
	}
	n := sort.Search(len(h.positions), func(i int) bool { return h.positions[i] >= pos })
	for p, err := range piecesFrom(ctx, t.log, h.positions, int64(n)<<tileHeight) {
		switch {
		case err != nil:
			return 0, err
		case p.index >= h.edge.size:
			return 0, fmt.Errorf("%w: position %d", ErrBeyond, pos)
		case p.record.Pos < pos:
		case p.dropped:
			return 0, fmt.Errorf("position %d: %w", pos, ErrGone)
		case p.record.Pos == pos:
			return p.index, nil
		default:
			return 0, fmt.Errorf("%w: position %d", ErrNotLeaf, pos)
		}
	}
	return 0, fmt.Errorf("%w: position %d", ErrNotLeaf, pos)
}

// Record returns the record of a leaf. It returns ErrHistory if the record differs from the signed
// one, and ErrGone if it was dropped.
func (t *Tree) Record(ctx context.Context, index int64) (events.Record, error) {
	h, err := t.published()
	if err != nil {
		return events.Record{}, err
	}
	if index < 0 || index >= h.edge.size {
		return events.Record{}, fmt.Errorf("%w: leaf %d of %d", ErrBeyond, index, h.edge.size)
	}
	want, err := t.publishedTiles(ctx, h).leaf(index)
	if err != nil {
		return events.Record{}, err
	}
	for p, err := range piecesFrom(ctx, t.log, h.positions, index&^(tileWidth-1)) {
		switch {
		case err != nil:
			return events.Record{}, err
		case p.end() <= index:
		case p.dropped:
			return events.Record{}, errLeafGone(index)
		case p.Hash != want:
			return events.Record{}, fmt.Errorf("%w: leaf %d differs from %s", ErrHistory, index, recordName(p.record))
		default:
			return *p.record, nil
		}
	}
	return events.Record{}, fmt.Errorf("%w: the log ends before leaf %d", ErrHistory, index)
}

// Prove returns an inclusion proof for a leaf, and the latest published checkpoint, to which the
// proof refers. It returns ErrGone if the tree no longer has the leaf.
func (t *Tree) Prove(ctx context.Context, index int64) (Proof, []byte, error) {
	h, err := t.published()
	if err != nil {
		return Proof{}, nil, err
	}
	p, err := t.prove(ctx, h, index, h.edge.size)
	return p, slices.Clone(h.kept.Signed), err
}

// ProveAt returns an inclusion proof for a leaf in the tree of the given size.
func (t *Tree) ProveAt(ctx context.Context, index, size int64) (Proof, error) {
	h, err := t.published()
	if err != nil {
		return Proof{}, err
	}
	if size > h.edge.size {
		return Proof{}, fmt.Errorf("%w: %d of %d leaves", ErrBeyond, size, h.edge.size)
	}
	return t.prove(ctx, h, index, size)
}

func (t *Tree) prove(ctx context.Context, h *head, index, size int64) (Proof, error) {
	tiles := t.publishedTiles(ctx, h)
	if index >= 0 && index < size {
		if _, err := tiles.leaf(index); err != nil {
			return Proof{}, err
		}
	}
	return InclusionProof(size, index, tiles)
}

// Consistency returns a proof that the tree of size from is a prefix of the tree of size to.
// Neither may exceed the latest published checkpoint.
func (t *Tree) Consistency(ctx context.Context, from, to int64) (Consistency, error) {
	h, err := t.published()
	if err != nil {
		return Consistency{}, err
	}
	if to > h.edge.size {
		return Consistency{}, fmt.Errorf("%w: %d of %d leaves", ErrBeyond, to, h.edge.size)
	}
	return ConsistencyProof(from, to, t.publishedTiles(ctx, h))
}

// Evidence returns the leaf and inclusion proof of a stream's record. It first signs a checkpoint
// if none covers the record. It returns ErrBeyond if the tree has not applied the record yet; the
// caller should then wait for the projection.
func (t *Tree) Evidence(ctx context.Context, stream string, rev uint64) (Evidence, error) {
	r, err := t.find(ctx, stream, rev)
	if err != nil {
		return Evidence{}, err
	}
	index, err := t.IndexOf(ctx, r.Pos)
	if t.key != nil && (errors.Is(err, ErrBeyond) || errors.Is(err, ErrNone)) {
		if _, err := t.Sign(ctx); err != nil {
			return Evidence{}, err
		}
		index, err = t.IndexOf(ctx, r.Pos)
	}
	if err != nil {
		return Evidence{}, err
	}
	e := Evidence{Leaf: AppendLeaf(nil, &r)}
	e.Proof, e.Checkpoint, err = t.Prove(ctx, index)
	if err != nil {
		return Evidence{}, err
	}
	c, err := openFor(e.Checkpoint, nil)
	if err != nil {
		return Evidence{}, err
	}
	if CheckInclusion(c, HashLeaf(e.Leaf), e.Proof) != nil {
		return Evidence{}, fmt.Errorf("%w: leaf %d differs from %s", ErrHistory, index, recordName(&r))
	}
	return e, nil
}

// find reads one record of a stream.
func (t *Tree) find(ctx context.Context, stream string, rev uint64) (events.Record, error) {
	if err := events.CheckStream(stream); err != nil {
		return events.Record{}, err
	}
	r, found, err := logread.Required(t.log, stream).At(ctx, rev)
	switch {
	case err != nil:
		return events.Record{}, t.explainMissing(ctx, err)
	case !found:
		return events.Record{}, t.explainRevision(ctx, stream, rev)
	case r.Pos == 0:
		return t.findInAll(ctx, stream, rev)
	}
	return r, nil
}

// explainMissing adds the horizon to the error for a stream that does not exist. Nothing remains of a dropped stream,
// so the log cannot tell it from one that never existed.
func (t *Tree) explainMissing(ctx context.Context, err error) error {
	if !errors.Is(err, events.ErrNotFound) {
		return err
	}
	horizon, _ := ReadHorizon(ctx, t.log) // The error is right without the addition.
	if horizon == nil {
		return err
	}
	return fmt.Errorf("%w; if the stream ended by %s, %w", err, horizon.Before.Format(time.RFC3339), ErrGone)
}

// explainRevision returns the error for a revision that an existing stream lacks.
func (t *Tree) explainRevision(ctx context.Context, stream string, rev uint64) error {
	horizon, err := ReadHorizon(ctx, t.log)
	if err != nil || horizon == nil {
		return cmp.Or(err, errNoRecord(stream, rev))
	}
	first, _, err := logread.Optional(t.log, stream).First(ctx)
	if err != nil || first.Rev <= rev {
		return cmp.Or(err, errNoRecord(stream, rev))
	}
	return fmt.Errorf("%s revision %d: %w", stream, rev, ErrGone)
}

func errNoRecord(stream string, rev uint64) error {
	return fmt.Errorf("%w: %s revision %d", ErrNotLeaf, stream, rev)
}

// findInAll finds a record by reading the whole log. Old EventStoreDB servers report positions only
// in such reads.
func (t *Tree) findInAll(ctx context.Context, stream string, rev uint64) (events.Record, error) {
	for r, err := range t.log.ReadAll(ctx, 0, events.Filter{Streams: []string{stream}}) {
		if err != nil {
			return events.Record{}, err
		}
		if r.Stream == stream && r.Rev == rev && r.Pos > 0 {
			return r, nil
		}
	}
	return events.Record{}, errNoRecord(stream, rev)
}

// Tile returns the first w hashes of a tile, encoded as in c2sp.org/tlog-tiles. A full tile has w =
// 256. It returns ErrGone if one of those hashes was dropped.
func (t *Tree) Tile(ctx context.Context, level int, n int64, w int) ([]byte, error) {
	h, err := t.published()
	if err != nil {
		return nil, err
	}
	found, err := t.publishedTiles(ctx, h).tile(level, n)
	if err != nil {
		return nil, err
	}
	if w < 1 || w > len(found.hashes) {
		return nil, fmt.Errorf("%w: %d hashes of %s", ErrBeyond, w, tileName(level, n))
	}
	if found.prefix(w).dropped != nil {
		return nil, fmt.Errorf("%s: %w", tileName(level, n), ErrGone)
	}
	return encodeHashes(found.hashes[:w]), nil
}

// publishedTiles returns a reader for the tiles of the published tree, which repairs damaged tiles.
func (t *Tree) publishedTiles(ctx context.Context, h *head) *tileReader {
	return t.tilesOf(ctx, &storedTree{dir: h.dir, edge: h.edge, positions: h.positions}, true)
}

// tilesOf returns a reader for the tiles of s that rebuilds damaged tiles. If the log does not
// reproduce a damaged tile, the log has changed. If published is set, meaning that s is the tree of
// the latest published checkpoint, t then stops applying and signing.
func (t *Tree) tilesOf(ctx context.Context, s *storedTree, published bool) *tileReader {
	return &tileReader{
		edge: s.edge, cache: t.cache,
		read: s.fullTile,
		repair: func(level int, n int64, want tlog.Hash) (tile, error) {
			rebuilt, err := t.repairTile(ctx, s, level, n, want)
			if published && errors.Is(err, ErrHistory) {
				t.mu.Lock()
				defer t.mu.Unlock()
				t.stop(err)
			}
			return rebuilt, err
		},
	}
}

// repairTile rebuilds a tile from its child tiles or, failing that, from the log. It stores the result, unless the
// tile was removed on purpose or has dropped leaves.
func (t *Tree) repairTile(ctx context.Context, s *storedTree, level int, n int64, want tlog.Hash) (tile, error) {
	rebuilt, err := tileFromTiles(s, level, n)
	if err != nil || rebuilt.root() != want {
		rebuilt, err = tileFromLog(ctx, t.log, s, level, n)
	}
	if err == nil && rebuilt.root() != want {
		err = fmt.Errorf("%w: the records covered by %s have changed", ErrHistory, tileName(level, n))
	}
	if err != nil {
		return tile{}, err
	}
	if rebuilt.dropped != nil || level == 0 && n < max(s.edge.firstTile, t.firstTile.Load()) {
		return rebuilt, nil
	}
	t.opts.Logger.Warn("rebuilt a damaged tile", "tile", tileName(level, n))
	t.repairMu.Lock()
	defer t.repairMu.Unlock()
	if t.key == nil || t.dirClosed {
		return rebuilt, nil
	}
	if err := s.dir.replace(tileName(level, n), encodeHashes(rebuilt.hashes)); err != nil {
		t.opts.Logger.Warn("cannot write the rebuilt tile to disk", "tile", tileName(level, n), "error", err)
	}
	return rebuilt, nil
}

// tileFromTiles recomputes a tile from its child tiles.
func tileFromTiles(s *storedTree, level int, n int64) (tile, error) {
	if level == 0 {
		return tile{}, errNotAtEdge
	}
	hashes := make([]tlog.Hash, tileWidth)
	for i := range hashes {
		below, err := s.fullTile(level-1, n*tileWidth+int64(i))
		if err != nil {
			return tile{}, err
		}
		hashes[i] = below.root()
	}
	return tile{hashes: hashes}, nil
}
