package transparency

import (
	"errors"
	"fmt"
	"slices"

	"golang.org/x/mod/sumdb/tlog"
)

// ErrGone means that a request needs records that were dropped from the log.
var ErrGone = errors.New("the history was dropped from the log, and only a backup can have it")

// A tile is a run of up to 256 hashes of one level. In a level 0 tile that was derived from a log with gaps, a dropped
// subtree takes as many entries as it has leaves, and each of them is the subtree's root.
type tile struct {
	hashes []tlog.Hash
	// dropped is nil if nothing was dropped. Otherwise it has, for each hash, the height of its dropped subtree plus 1,
	// or 0 for the leaf of a record.
	dropped []uint8
}

func (t tile) isDropped(i int) bool { return t.dropped != nil && t.dropped[i] > 0 }

// heightAt returns the height of the subtree whose root is entry i.
func (t tile) heightAt(i int) int {
	if !t.isDropped(i) {
		return 0
	}
	return int(t.dropped[i]) - 1
}

// splits reports whether a dropped subtree extends across the end of the first w entries.
func (t tile) splits(w int) bool { return w > 0 && w%(1<<t.heightAt(w-1)) != 0 }

// prefix returns the first w entries.
func (t tile) prefix(w int) tile {
	p := tile{hashes: t.hashes[:w]}
	if t.dropped != nil && slices.Max(append([]uint8{0}, t.dropped[:w]...)) > 0 {
		p.dropped = t.dropped[:w]
	}
	return p
}

func (t tile) clone() tile {
	return tile{hashes: append(make([]tlog.Hash, 0, tileWidth), t.hashes...), dropped: slices.Clone(t.dropped)}
}

// node returns the root of the 2^height entries from i. It reports false if they are only a part of a dropped subtree.
func (t tile) node(height, i int) (tlog.Hash, bool) {
	if known := t.heightAt(i); known >= height {
		return t.hashes[i], known == height
	}
	// Neither half is a part of a larger subtree, which would include entry i.
	left, _ := t.node(height-1, i)
	right, _ := t.node(height-1, i+1<<(height-1))
	return tlog.NodeHash(left, right), true
}

// root returns the root hash of a full tile.
func (t tile) root() tlog.Hash {
	h, _ := t.node(tileHeight, 0)
	return h
}

// wellFormed reports whether the dropped subtrees are complete and aligned.
func (t tile) wellFormed() bool {
	for i := 0; i < len(t.dropped); {
		height := t.heightAt(i)
		if height > tileHeight || i%(1<<height) != 0 || i+1<<height > len(t.dropped) {
			return false
		}
		for first := i; i < first+1<<height; i++ {
			if t.dropped[i] != t.dropped[first] {
				return false
			}
		}
	}
	return true
}

// readHashes implements tlog.HashReader for a source of tiles.
func readHashes(indexes []int64, tileAt func(level int, n int64) (tile, error)) ([]tlog.Hash, error) {
	out := make([]tlog.Hash, len(indexes))
	for i, index := range indexes {
		treeLevel, node := tlog.SplitStoredHashIndex(index)
		level, height := treeLevel/tileHeight, treeLevel%tileHeight
		first := node << height
		t, err := tileAt(level, first>>tileHeight)
		if err != nil {
			return nil, err
		}
		offset := int(first % tileWidth)
		if offset+1<<height > len(t.hashes) {
			return nil, fmt.Errorf("%w: %s", ErrBeyond, tlog.TileForIndex(tileHeight, index).Path())
		}
		var known bool
		out[i], known = t.node(height, offset)
		if !known {
			return nil, errLeafGone(first)
		}
	}
	return out, nil
}

func errLeafGone(index int64) error { return fmt.Errorf("leaf %d: %w", index, ErrGone) }
