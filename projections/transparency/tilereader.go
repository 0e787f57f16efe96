package transparency

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	lru "github.com/hashicorp/golang-lru/v2"
	"golang.org/x/mod/sumdb/tlog"
)

// ErrHistory means that the log differs from the one that a checkpoint signed.
var ErrHistory = errors.New("log contradicts a signed checkpoint")

// tileReader reads the tiles of a tree whose edge is trusted. It verifies each tile against its
// hash in the parent tile.
type tileReader struct {
	edge *edge // immutable
	read func(level int, n int64) (tile, error)
	// repair rebuilds a missing or corrupt tile. It MUST return a tile whose root is want, or an
	// error. If repair is nil, such a tile is an error.
	repair func(level int, n int64, want tlog.Hash) (tile, error)
	cache  *tileCache // verified tiles
}

// tile returns the hashes of a tile: 256, or fewer for a partial tile on the edge.
func (f *tileReader) tile(level int, n int64) (tile, error) {
	if level >= len(f.edge.levels) || n < 0 {
		return tile{}, fmt.Errorf("%w: %s", ErrBeyond, tileName(level, max(n, 0)))
	}
	switch last := f.edge.size >> (tileHeight * (level + 1)); {
	case n > last:
		return tile{}, fmt.Errorf("%w: %s", ErrBeyond, tileName(level, n))
	case n == last:
		return f.edge.partial(level), nil
	}
	if t, ok := f.cache.Get(tileKey{level, n}); ok {
		return t, nil
	}
	above, err := f.tile(level+1, n/tileWidth)
	if err != nil {
		return tile{}, err
	}
	want := above.hashes[n%tileWidth]
	t, err := f.read(level, n)
	if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, ErrDamaged) {
		return tile{}, err
	}
	if err == nil && t.root() != want {
		err = fmt.Errorf("%w: %s does not match its hash in the parent tile", ErrDamaged, tileName(level, n))
	}
	if err != nil {
		if f.repair == nil {
			return tile{}, err
		}
		if t, err = f.repair(level, n, want); err != nil {
			return tile{}, err
		}
	}
	f.cache.Add(tileKey{level, n}, t)
	return t, nil
}

// ReadHashes implements tlog.HashReader.
func (f *tileReader) ReadHashes(indexes []int64) ([]tlog.Hash, error) {
	return readHashes(indexes, f.tile)
}

// edgeAt returns the edge that the tree had at an earlier size.
func (f *tileReader) edgeAt(size int64) (*edge, error) {
	return f.edge.atSize(size, func(level int, n int64, _ int) (tile, error) { return f.tile(level, n) })
}

// leaf returns the hash of one leaf, or ErrGone.
func (f *tileReader) leaf(index int64) (tlog.Hash, error) {
	t, err := f.tile(0, index>>tileHeight)
	switch i := int(index % tileWidth); {
	case err != nil:
		return tlog.Hash{}, err
	case i >= len(t.hashes):
		return tlog.Hash{}, fmt.Errorf("%w: leaf %d", ErrBeyond, index)
	case t.isDropped(i):
		return tlog.Hash{}, errLeafGone(index)
	default:
		return t.hashes[i], nil
	}
}

// cachedTiles is the capacity of a tile cache, which amounts to 2 MiB.
const cachedTiles = 256

// tileCache holds verified tiles and is safe for concurrent use. A full tile never changes, so one
// cache serves all tree sizes.
type tileCache = lru.Cache[tileKey, tile]

type tileKey struct {
	level int
	n     int64
}

func newTileCache() *tileCache {
	c, _ := lru.New[tileKey, tile](cachedTiles) // fails only for a size below 1
	return c
}

// errStopScan is returned by a scan callback to end the scan early.
var errStopScan = errors.New("scan stopped early")

// tileFromLog recomputes a full tile from the records and gaps that it covers.
func tileFromLog(ctx context.Context, log Log, s *storedTree, level int, n int64) (tile, error) {
	first := n << (tileHeight * (level + 1))
	var e edge // of the tile's leaves alone
	var out tile
	for p, err := range piecesFrom(ctx, log, s.positions, first) {
		if err != nil {
			return tile{}, err
		}
		p.index -= first
		e.put(p, func(l int, _ int64, t tile) {
			if l == level {
				out = t.clone()
			}
		})
		if out.hashes != nil {
			return out, nil
		}
	}
	return tile{}, fmt.Errorf("%w: the log has only %d records, fewer than were signed", ErrHistory, first+e.size)
}
