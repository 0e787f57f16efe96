package transparency

import (
	"errors"
	"fmt"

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
}

// add appends a leaf. It calls full for each tile that the leaf completes, lowest level first. The
// callback MUST NOT retain the slice.
func (e *edge) add(leaf tlog.Hash, full func(level int, n int64, hashes []tlog.Hash)) {
	h := leaf
	for level := 0; ; level++ {
		if level == len(e.levels) {
			e.levels = append(e.levels, make([]tlog.Hash, 0, tileWidth))
		}
		e.levels[level] = append(e.levels[level], h)
		if len(e.levels[level]) < tileWidth {
			break
		}
		if full != nil {
			full(level, e.size>>(tileHeight*(level+1)), e.levels[level])
		}
		h = rootOf(e.levels[level])
		e.levels[level] = e.levels[level][:0]
	}
	e.size++
}

// rootOf returns the root hash of a full tile.
func rootOf(hashes []tlog.Hash) tlog.Hash {
	var row [tileWidth / 2]tlog.Hash
	for i := range row {
		row[i] = tlog.NodeHash(hashes[2*i], hashes[2*i+1])
	}
	for n := len(row) / 2; n > 0; n /= 2 {
		for i := range n {
			row[i] = tlog.NodeHash(row[2*i], row[2*i+1])
		}
	}
	return row[0]
}

var errNotAtEdge = errors.New("hash is not on the right edge of the tree")

// ReadHashes implements tlog.HashReader for the hashes that the partial tiles cover.
func (e *edge) ReadHashes(indexes []int64) ([]tlog.Hash, error) {
	out := make([]tlog.Hash, len(indexes))
	for i, index := range indexes {
		t := tlog.TileForIndex(tileHeight, index)
		if t.L >= len(e.levels) || t.N != e.size>>(tileHeight*(t.L+1)) || t.W > len(e.levels[t.L]) {
			return nil, fmt.Errorf("%w: %s", errNotAtEdge, t.Path())
		}
		h, err := tlog.HashFromTile(t, encodeHashes(e.levels[t.L]), index)
		if err != nil {
			return nil, err
		}
		out[i] = h
	}
	return out, nil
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
	c := &edge{size: e.size, levels: make([][]tlog.Hash, len(e.levels))}
	for i, l := range e.levels {
		c.levels[i] = append(make([]tlog.Hash, 0, tileWidth), l...)
	}
	return c
}

// atSize returns the edge that the tree had at an earlier size. The function tile must return at
// least the first want hashes of a tile.
func (e *edge) atSize(size int64, tile func(level int, n int64, want int) ([]tlog.Hash, error)) (*edge, error) {
	if size > e.size {
		return nil, fmt.Errorf("%w: %d of %d leaves", ErrBeyond, size, e.size)
	}
	b := &edge{size: size, levels: make([][]tlog.Hash, levelsOf(size))}
	for l := range b.levels {
		b.levels[l] = make([]tlog.Hash, 0, tileWidth)
		w := width(size, l)
		if w == 0 {
			continue
		}
		hashes, err := tile(l, size>>(tileHeight*(l+1)), w)
		if err != nil {
			return nil, err
		}
		b.levels[l] = append(b.levels[l], hashes[:w]...)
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
