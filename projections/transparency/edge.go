package transparency

import (
	"errors"
	"fmt"
	"slices"

	"golang.org/x/mod/sumdb/tlog"
)

const (
	tileHeight = 8
	tileWidth  = 1 << tileHeight // hashes in a full tile
	tileBytes  = tileWidth * tlog.HashSize
)

// edge is the right edge of a Merkle tree: the incomplete tile at each level, where a tile is a run
// of 256 hashes. The edge is enough to append leaves and to compute the root.
type edge struct {
	size int64
	// levels holds the partial tile of each level: leaf hashes at level 0, and the hashes of full
	// lower tiles above it. Level L has size/256^L mod 256 hashes.
	levels [][]tlog.Hash
	// dropped is the field of that name of the partial level 0 tile.
	dropped []uint8
	// firstTile is the number of the first level 0 tile that is stored. Earlier ones precede the horizon or have
	// dropped leaves, and are derived from the log.
	firstTile int64
}

// A fullFunc receives a tile that has just been completed. It MUST NOT retain the tile's slices.
type fullFunc func(level int, n int64, t tile)

// partial returns the partial tile of a level.
func (e *edge) partial(level int) tile {
	if level == 0 {
		return tile{hashes: e.levels[0], dropped: e.dropped}
	}
	return tile{hashes: e.levels[level]}
}

// add appends a leaf. It calls full, unless that is nil, for each tile that the leaf completes, lowest level first.
func (e *edge) add(leaf tlog.Hash, full fullFunc) {
	e.put(piece{Subtree: Subtree{Hash: leaf}, index: e.size}, full)
}

// put is like add for a piece. A dropped subtree replaces those of its leaves that were added before.
func (e *edge) put(p piece, full fullFunc) {
	if len(e.levels) == 0 {
		e.levels = append(e.levels, make([]tlog.Hash, 0, tileWidth))
	}
	offset := int(p.index % tileWidth)
	var mark uint8
	if p.dropped {
		mark = uint8(p.Height) + 1
		e.firstTile = max(e.firstTile, p.index>>tileHeight+1)
		if e.dropped == nil {
			e.dropped = make([]uint8, offset, tileWidth)
		}
		e.dropped = e.dropped[:offset]
		e.levels[0] = e.levels[0][:offset]
	}
	for range 1 << p.Height {
		e.levels[0] = append(e.levels[0], p.Hash)
		if e.dropped != nil {
			e.dropped = append(e.dropped, mark)
		}
	}
	e.size = p.end()
	for level := 0; len(e.levels[level]) == tileWidth; level++ {
		t := e.partial(level)
		if full != nil {
			full(level, p.index>>(tileHeight*(level+1)), t)
		}
		if level+1 == len(e.levels) {
			e.levels = append(e.levels, make([]tlog.Hash, 0, tileWidth))
		}
		e.levels[level+1] = append(e.levels[level+1], t.root())
		e.levels[level] = e.levels[level][:0]
		e.dropped = nil
	}
}

var errNotAtEdge = errors.New("hash is not on the right edge of the tree")

// ReadHashes implements tlog.HashReader for the hashes that the partial tiles cover.
func (e *edge) ReadHashes(indexes []int64) ([]tlog.Hash, error) {
	return readHashes(indexes, func(level int, n int64) (tile, error) {
		if level >= len(e.levels) || n != e.size>>(tileHeight*(level+1)) {
			return tile{}, fmt.Errorf("%w: %s", errNotAtEdge, tileName(level, n))
		}
		return e.partial(level), nil
	})
}

// root returns the root hash of the tree, which depends only on the edge.
func (e *edge) root() tlog.Hash {
	h, err := tlog.TreeHash(e.size, e)
	if err != nil {
		panic(err) // unreachable, because size determines the shape of levels
	}
	return h
}

// clone returns a deep copy.
func (e *edge) clone() *edge {
	c := &edge{size: e.size, levels: make([][]tlog.Hash, len(e.levels)), dropped: slices.Clone(e.dropped), firstTile: e.firstTile}
	for i, l := range e.levels {
		c.levels[i] = append(make([]tlog.Hash, 0, tileWidth), l...)
	}
	return c
}

// atSize returns the edge that the tree had at an earlier size. It returns ErrGone if that is within a dropped subtree.
// The function tileAt must return at least the first want hashes of a tile.
func (e *edge) atSize(size int64, tileAt func(level int, n int64, want int) (tile, error)) (*edge, error) {
	if size > e.size {
		return nil, fmt.Errorf("%w: %d of %d leaves", ErrBeyond, size, e.size)
	}
	b := &edge{size: size, levels: make([][]tlog.Hash, levelsOf(size)), firstTile: e.firstTile}
	for l := range b.levels {
		b.levels[l] = make([]tlog.Hash, 0, tileWidth)
		w := width(size, l)
		if w == 0 {
			continue
		}
		t, err := tileAt(l, size>>(tileHeight*(l+1)), w)
		if err != nil {
			return nil, err
		}
		if t.splits(w) {
			return nil, errLeafGone(size - 1)
		}
		t = t.prefix(w).clone()
		b.levels[l] = t.hashes
		if l == 0 {
			b.dropped = t.dropped
		}
	}
	return b, nil
}

// width returns the number of hashes in a level's partial tile for a tree of the given size.
func width(size int64, level int) int { return int(size >> (tileHeight * level) & (tileWidth - 1)) }

// levelsOf returns the number of tile levels in a tree of the given size.
func levelsOf(size int64) int {
	n := 0
	for ; size > 0; size >>= tileHeight {
		n++
	}
	return n
}

// encodeHashes concatenates hashes, as in a tile file.
func encodeHashes(hashes []tlog.Hash) []byte {
	b := make([]byte, 0, len(hashes)*tlog.HashSize)
	for i := range hashes {
		b = append(b, hashes[i][:]...)
	}
	return b
}

// decodeHashes is the inverse of encodeHashes. It ignores an incomplete hash at the end.
func decodeHashes(b []byte) []tlog.Hash {
	hashes := make([]tlog.Hash, len(b)/tlog.HashSize)
	for i := range hashes {
		copy(hashes[i][:], b[i*tlog.HashSize:])
	}
	return hashes
}
