package transparency

import (
	"errors"
	"fmt"
	"io/fs"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/shardy-network/orchestrator/events"
)

// mark is a checkpoint that the log must lead to.
type checkpointCheck struct {
	checkpoint Checkpoint
	outside    int // index among those from outside, or -1
	reached    bool
	matches    bool
}

// comparer takes in the log leaf by leaf and holds it against tiles and checkpoints. Its owner is one goroutine.
type comparer struct {
	tiles  *storedTree
	signed *tileReader       // tiles below the last checkpoint that they lead to; nil: there is none
	all    *tileReader       // tiles below the size record
	checks []checkpointCheck // by size

	live         edge // of the log as it is
	next         int  // among marks
	shift        int64
	last         events.Record // the last one taken in
	found        findings
	leafFindings int64 // findings about leaves
	searches     int
	ended        bool // nothing more comes

	tileIndex   int64 // number of the tile in tile; -1: none
	tile        []tlog.Hash
	tileDamaged bool           // the tile in question is damaged
	want        tlog.Hash      // what a damaged tile should hash to; zero: not known
	reported    map[int64]bool // damaged tiles that were reported
	window      *window        // what follows a difference
}

// window holds what is needed to tell one kind of difference from another.
type window struct {
	first   int64 // leaf
	records []events.Record
	hashes  []tlog.Hash
}

// windowLeaves is how far a difference is followed: that many records may be missing, inserted or out of order.
const windowLeaves = 1024

func newComparer(tiles *storedTree, kept []Kept, outside []Checkpoint, maxFound int) *comparer {
	c := &comparer{tiles: tiles, found: findings{max: maxFound}, tileIndex: -1, reported: map[int64]bool{}}
	for _, k := range kept {
		c.checks = append(c.checks, checkpointCheck{checkpoint: k.Checkpoint, outside: -1})
	}
	for i, o := range outside {
		c.checks = append(c.checks, checkpointCheck{checkpoint: o, outside: i})
	}
	sortChecks(c.checks)
	c.all = &tileReader{edge: tiles.edge, read: c.readTile, cache: newTileCache()}
	for i := len(kept) - 1; i >= 0 && c.signed == nil; i-- {
		if e, err := tiles.edgeAt(kept[i].Checkpoint.Size); err == nil && e.root() == kept[i].Checkpoint.Root {
			c.signed = &tileReader{edge: e, read: c.readTile, cache: newTileCache()}
		}
	}
	return c
}

func (c *comparer) readTile(level int, n int64) ([]tlog.Hash, error) {
	return c.tiles.tile(level, n, tileWidth)
}

// take takes in some records.
func (c *comparer) addLeaves(records []events.Record, hashes []tlog.Hash) error {
	c.checkRoots() // a checkpoint of an empty log
	for i := range records {
		index := c.live.size
		c.live.add(hashes[i], c.checkFullTile)
		c.compare(index, &records[i], hashes[i])
		c.checkRoots()
	}
	if n := len(records); n > 0 {
		c.last = records[n-1]
	}
	return nil
}

// passMarks compares the roots of the checkpoints that have as many leaves as were taken in.
func (c *comparer) checkRoots() {
	for ; c.next < len(c.checks) && c.checks[c.next].checkpoint.Size == c.live.size; c.next++ {
		m := &c.checks[c.next]
		m.reached, m.matches = true, c.live.root() == m.checkpoint.Root
	}
}

// fullTile compares a tile above the leaves; leaves are compared one by one.
func (c *comparer) checkFullTile(level int, n int64, hashes []tlog.Hash) {
	if level == 0 {
		c.checkDamagedTile(n, hashes)
		return
	}
	if c.leafFindings > 0 || n >= c.tiles.edge.size>>(tileHeight*(level+1)) {
		return
	}
	there, err := c.readTile(level, n)
	if err == nil && rootOf(there) != rootOf(hashes) {
		err = fmt.Errorf("%w: %s", ErrDamaged, tileName(level, n))
	}
	if err != nil {
		first := n << (tileHeight * (level + 1))
		c.found.add(newFinding(Tile, first, int64(1)<<(tileHeight*(level+1)), nil, "%v", describeTileError(err)))
	}
}

// endRegion says about a damaged tile whether the log is as it was.
func (c *comparer) checkDamagedTile(n int64, hashes []tlog.Hash) {
	if c.tileIndex != n || !c.tileDamaged || c.shift != 0 {
		return
	}
	first := n << tileHeight
	if c.want == (tlog.Hash{}) || rootOf(hashes) == c.want {
		return
	}
	c.leafFindings++
	c.found.add(newFinding(History, first, tileWidth, nil, "one or more of these records changed; the tile that would tell which is damaged"))
}

// compare holds one leaf against the recorded one.
func (c *comparer) compare(index int64, r *events.Record, h tlog.Hash) {
	if c.window != nil {
		c.window.records, c.window.hashes = append(c.window.records, *r), append(c.window.hashes, h)
		if len(c.window.hashes) == windowLeaves {
			c.resolveWindow()
		}
		return
	}
	want, ok := c.recorded(index + c.shift)
	if !ok || want == h {
		return
	}
	c.window = &window{first: index, records: []events.Record{*r}, hashes: []tlog.Hash{h}}
}

// recorded is the hash of a leaf as the tiles have it. Those below a checkpoint are believed only when they lead to it.
func (c *comparer) recorded(index int64) (tlog.Hash, bool) {
	if index >= c.tiles.edge.size || index < 0 {
		return tlog.Hash{}, false
	}
	if n := index >> tileHeight; n != c.tileIndex {
		c.tileIndex = n
		c.loadTile(n)
	}
	if i := index & (tileWidth - 1); i < int64(len(c.tile)) {
		return c.tile[i], true
	}
	return tlog.Hash{}, false
}

func (c *comparer) loadTile(n int64) {
	c.tileDamaged, c.want = false, tlog.Hash{}
	f := c.all
	if c.signed != nil && (n+1)<<tileHeight <= c.signed.edge.size {
		f = c.signed
	}
	var err error
	if c.tile, err = f.tile(0, n); err == nil {
		return
	}
	c.tileDamaged, c.tile = true, nil
	if above, err := f.tile(1, n/tileWidth); err == nil && n%tileWidth < int64(len(above)) {
		c.want = above[n%tileWidth]
	}
	if !c.reported[n] {
		c.reported[n] = true
		c.found.add(newFinding(Tile, n<<tileHeight, tileWidth, nil, "%v", describeTileError(err)))
	}
}

func describeTileError(err error) string {
	if errors.Is(err, fs.ErrNotExist) {
		return "a tile is missing: " + err.Error()
	}
	return err.Error()
}
