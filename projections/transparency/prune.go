package transparency

import (
	"errors"
	"fmt"
	"io/fs"
	"strconv"
	"strings"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// removalsPerStep limits the files that are removed while Tree.mu is held.
const removalsPerStep = 1024

var (
	horizonStream    = actors.HorizonAddress.Stream()
	typeHorizonMoved = events.TypeOf(new(eventv1.HorizonMoved))
)

// horizonMoved returns the fact of a record that announces a drop. It returns nil for any other or a malformed record.
func horizonMoved(r *events.Record) *eventv1.HorizonMoved {
	if r.Type != typeHorizonMoved || r.Stream != horizonStream {
		return nil
	}
	fact, _ := events.Decode(*r)
	moved, _ := fact.(*eventv1.HorizonMoved)
	return moved
}

// pruneTiles removes some of the level 0 tiles that the edge file no longer needs, and reports whether more remain. It
// also removes those of the trees of earlier origins. It syncs nothing, because every start looks for such tiles again.
// The caller must hold t.mu.
func (t *Tree) pruneTiles() (more bool, _ error) {
	// The next start needs the leaves of the latest checkpoint, at whose size another member may not have cut its gaps.
	before := min(t.firstTile.Load(), t.signedSize()>>tileHeight)
	if before <= t.pruned {
		return false, nil
	}
	trees, err := treesIn(t.root)
	if err != nil {
		return false, err
	}
	for _, dir := range trees {
		p := tilePruner{dir: dir, before: before, left: removalsPerStep}
		if _, err := p.prune("tile/0", 0); err != nil {
			return false, fmt.Errorf("remove old tiles: %w", err)
		}
		if p.left <= 0 {
			return true, nil
		}
	}
	t.pruned = before
	t.cache.Purge()
	return false, nil
}

// treesIn returns the storage of the trees of all origins in a directory.
func treesIn(root storage) ([]storage, error) {
	names, err := root.list(".")
	if err != nil {
		return nil, err
	}
	trees := []storage{root}
	for _, name := range names {
		if name+"/" == successorDir || strings.HasPrefix(name, restorePrefix) {
			trees = append(trees, subdirectory{root, name + "/"})
		}
	}
	return trees, nil
}

// A tilePruner removes the tiles of one level whose numbers are below before.
type tilePruner struct {
	dir    storage
	before int64
	left   int // the number of removals after which it stops
}

// prune removes tiles and emptied directories from a directory, and reports whether that is now empty. The numbers of
// the directory's own tiles begin with first; see tileName.
func (p *tilePruner) prune(dir string, first int64) (empty bool, _ error) {
	names, err := p.dir.list(dir)
	if err != nil {
		return false, err
	}
	remaining := len(names)
	for _, name := range names {
		// A crash may have left the temporary file of a tile, whose name has a suffix.
		digits, isDir := strings.CutPrefix(strings.TrimSuffix(name, tempSuffix), "x")
		n, err := strconv.ParseUint(digits, 10, 16)
		number := first + int64(n)
		if isDir {
			number *= 1000
		}
		if err != nil || number >= p.before || p.left <= 0 {
			continue
		}
		if isDir {
			emptied, err := p.prune(dir+"/"+name, number)
			if err != nil {
				return false, err
			}
			if !emptied {
				continue
			}
		}
		if err := p.dir.remove(dir + "/" + name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return false, err
		}
		p.left--
		remaining--
	}
	return remaining == 0, nil
}
