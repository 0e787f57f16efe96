package transparency

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	lru "github.com/hashicorp/golang-lru/v2"
	"golang.org/x/mod/sumdb/tlog"

	"github.com/shardy-network/orchestrator/events"
)

// ErrHistory means that the log differs from the one that a checkpoint signed.
var ErrHistory = errors.New("log contradicts a signed checkpoint")

// tileReader reads the tiles of a tree whose edge is trusted. It verifies each tile against its
// hash in the parent tile.
type tileReader struct {
	edge *edge // immutable
	read func(level int, n int64) ([]tlog.Hash, error)
	// repair rebuilds a missing or corrupt tile. It MUST return hashes whose root is want, or an
	// error. If repair is nil, such a tile is an error.
	repair func(level int, n int64, want tlog.Hash) ([]tlog.Hash, error)
	cache  *tileCache // verified tiles
}

// tile returns the hashes of a tile: 256, or fewer for a partial tile on the edge.
func (f *tileReader) tile(level int, n int64) ([]tlog.Hash, error) {
	if level >= len(f.edge.levels) || n < 0 {
		return nil, fmt.Errorf("%w: %s", ErrBeyond, tileName(level, max(n, 0)))
	}
	switch last := f.edge.size >> (tileHeight * (level + 1)); {
	case n > last:
		return nil, fmt.Errorf("%w: %s", ErrBeyond, tileName(level, n))
	case n == last:
		return f.edge.levels[level], nil
	}
	if hashes, ok := f.cache.Get(tileKey{level, n}); ok {
		return hashes, nil
	}
	above, err := f.tile(level+1, n/tileWidth)
	if err != nil {
		return nil, err
	}
	want := above[n%tileWidth]
	hashes, err := f.read(level, n)
	if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, ErrDamaged) {
		return nil, err
	}
	if err == nil && rootOf(hashes) != want {
		err = fmt.Errorf("%w: %s does not match its hash in the parent tile", ErrDamaged, tileName(level, n))
	}
	if err != nil {
		if f.repair == nil {
			return nil, err
		}
		if hashes, err = f.repair(level, n, want); err != nil {
			return nil, err
		}
	}
	f.cache.Add(tileKey{level, n}, hashes)
	return hashes, nil
}

// ReadHashes implements tlog.HashReader.
func (f *tileReader) ReadHashes(indexes []int64) ([]tlog.Hash, error) {
	out := make([]tlog.Hash, len(indexes))
	for i, index := range indexes {
		t := tlog.TileForIndex(tileHeight, index)
		hashes, err := f.tile(t.L, t.N)
		if err != nil {
			return nil, err
		}
		if t.W > len(hashes) {
			return nil, fmt.Errorf("%w: %s", ErrBeyond, t.Path())
		}
		if out[i], err = tlog.HashFromTile(t, encodeHashes(hashes[:t.W]), index); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// edgeAt returns the edge that the tree had at an earlier size.
func (f *tileReader) edgeAt(size int64) (*edge, error) {
	return f.edge.atSize(size, func(level int, n int64, _ int) ([]tlog.Hash, error) { return f.tile(level, n) })
}

// leaf returns the hash of one leaf.
func (f *tileReader) leaf(index int64) (tlog.Hash, error) {
	hashes, err := f.tile(0, index>>tileHeight)
	if err != nil {
		return tlog.Hash{}, err
	}
	if i := index & (tileWidth - 1); i < int64(len(hashes)) {
		return hashes[i], nil
	}
	return tlog.Hash{}, fmt.Errorf("%w: leaf %d", ErrBeyond, index)
}

// cachedTiles is the capacity of a tile cache, which amounts to 2 MiB.
const cachedTiles = 256

// tileCache holds verified tiles and is safe for concurrent use. A full tile never changes, so one
// cache serves all tree sizes.
type tileCache = lru.Cache[tileKey, []tlog.Hash]

type tileKey struct {
	level int
	n     int64
}

func newTileCache() *tileCache {
	c, _ := lru.New[tileKey, []tlog.Hash](cachedTiles) // fails only for a size below 1
	return c
}

// errStopScan is returned by a scan callback to end the scan early.
var errStopScan = errors.New("scan stopped early")

// tileFromLog recomputes a full tile from the records that it covers.
func tileFromLog(ctx context.Context, log Log, s *storedTree, level int, n int64) ([]tlog.Hash, error) {
	first := n << (tileHeight * (level + 1))
	count := int64(1) << (tileHeight * (level + 1))
	var e edge
	var out []tlog.Hash
	err := scan(ctx, log, positionBefore(s.positions, first), 0, func(_ []events.Record, hashes []tlog.Hash) error {
		for _, h := range hashes {
			e.add(h, func(l int, _ int64, hashes []tlog.Hash) {
				if l == level {
					out = append([]tlog.Hash(nil), hashes...)
				}
			})
			if e.size == count {
				return errStopScan
			}
		}
		return nil
	})
	if err != nil && !errors.Is(err, errStopScan) {
		return nil, err
	}
	if e.size < count {
		return nil, fmt.Errorf("%w: the log has only %d records, fewer than were signed", ErrHistory, first+e.size)
	}
	return out, nil
}
