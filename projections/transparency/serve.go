package transparency

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sort"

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
	switch {
	case t.key == nil:
		return Kept{}, ErrReadOnly
	case t.closed:
		return Kept{}, events.ErrClosed
	case t.signingError() != nil:
		return Kept{}, t.signingError()
	}
	if err := t.flushAndSign(); err != nil {
		return Kept{}, fmt.Errorf("tree: %w", err)
	}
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
// record, and ErrBeyond if no checkpoint covers it yet. It reads up to 256 records.
func (t *Tree) IndexOf(ctx context.Context, pos events.Position) (int64, error) {
	h, err := t.published()
	if err != nil {
		return 0, err
	}
	tile := sort.Search(len(h.positions), func(i int) bool { return h.positions[i] >= pos })
	index := int64(tile) << tileHeight
	for r, err := range t.log.ReadAll(ctx, positionBefore(h.positions, index), events.Filter{}) {
		switch {
		case err != nil:
			return 0, err
		case index >= h.edge.size:
			return 0, fmt.Errorf("%w: position %d", ErrBeyond, pos)
		case r.Pos == pos:
			return index, nil
		case r.Pos > pos:
			return 0, fmt.Errorf("%w: position %d", ErrNotLeaf, pos)
		}
		index++
	}
	return 0, fmt.Errorf("%w: position %d", ErrNotLeaf, pos)
}

// Record returns the record of a leaf. It returns ErrHistory if the record differs from the signed
// one.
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
	i := index &^ (tileWidth - 1)
	for r, err := range t.log.ReadAll(ctx, positionBefore(h.positions, i), events.Filter{}) {
		if err != nil {
			return events.Record{}, err
		}
		if i == index {
			if LeafHash(r) != want {
				return events.Record{}, fmt.Errorf("%w: leaf %d differs from %s", ErrHistory, index, recordName(&r))
			}
			return r, nil
		}
		i++
	}
	return events.Record{}, fmt.Errorf("%w: the log ends before leaf %d", ErrHistory, index)
}

// Prove returns an inclusion proof for a leaf, and the latest published checkpoint, to which the
// proof refers.
func (t *Tree) Prove(ctx context.Context, index int64) (Proof, []byte, error) {
	h, err := t.published()
	if err != nil {
		return Proof{}, nil, err
	}
	p, err := InclusionProof(h.edge.size, index, t.publishedTiles(ctx, h))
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
	return InclusionProof(size, index, t.publishedTiles(ctx, h))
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
		return events.Record{}, err
	case !found:
		return events.Record{}, errNoRecord(stream, rev)
	case r.Pos == 0:
		return t.findInAll(ctx, stream, rev)
	}
	return r, nil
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
// 256.
func (t *Tree) Tile(ctx context.Context, level int, n int64, w int) ([]byte, error) {
	h, err := t.published()
	if err != nil {
		return nil, err
	}
	hashes, err := t.publishedTiles(ctx, h).tile(level, n)
	if err != nil {
		return nil, err
	}
	if w < 1 || w > len(hashes) {
		return nil, fmt.Errorf("%w: %d hashes of %s", ErrBeyond, w, tileName(level, n))
	}
	return encodeHashes(hashes[:w]), nil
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
		read: func(level int, n int64) ([]tlog.Hash, error) { return s.tile(level, n, tileWidth) },
		repair: func(level int, n int64, want tlog.Hash) ([]tlog.Hash, error) {
			hashes, err := t.repairTile(ctx, s, level, n, want)
			if published && errors.Is(err, ErrHistory) {
				t.mu.Lock()
				defer t.mu.Unlock()
				t.stop(err)
			}
			return hashes, err
		},
	}
}

// repairTile rebuilds a tile from its child tiles or, failing that, from the log.
func (t *Tree) repairTile(ctx context.Context, s *storedTree, level int, n int64, want tlog.Hash) ([]tlog.Hash, error) {
	hashes, err := tileFromTiles(s, level, n)
	if err != nil || rootOf(hashes) != want {
		if hashes, err = tileFromLog(ctx, t.log, s, level, n); err != nil && !errors.Is(err, ErrHistory) {
			return nil, err
		}
	}
	if err == nil && rootOf(hashes) != want {
		err = fmt.Errorf("%w: the records covered by %s have changed", ErrHistory, tileName(level, n))
	}
	if err != nil {
		return nil, err
	}
	t.opts.Logger.Warn("rebuilt a damaged tile", "tile", tileName(level, n))
	t.repairMu.Lock()
	defer t.repairMu.Unlock()
	if t.key == nil || t.dirClosed {
		return hashes, nil
	}
	if err := s.dir.replace(tileName(level, n), encodeHashes(hashes)); err != nil {
		t.opts.Logger.Warn("cannot write the rebuilt tile to disk", "tile", tileName(level, n), "error", err)
	}
	return hashes, nil
}

// tileFromTiles recomputes a tile from its child tiles.
func tileFromTiles(s *storedTree, level int, n int64) ([]tlog.Hash, error) {
	if level == 0 {
		return nil, errNotAtEdge
	}
	hashes := make([]tlog.Hash, tileWidth)
	for i := range hashes {
		below, err := s.tile(level-1, n*tileWidth+int64(i), tileWidth)
		if err != nil {
			return nil, err
		}
		hashes[i] = rootOf(below)
	}
	return hashes, nil
}
