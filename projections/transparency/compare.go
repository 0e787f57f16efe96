package transparency

import (
	"errors"
	"fmt"
	"io/fs"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/shardy-network/orchestrator/events"
)

// checkpointCheck is a checkpoint whose root the log must reproduce, and the result of that
// comparison.
type checkpointCheck struct {
	checkpoint Checkpoint
	outside    int // index in VerifyOptions.Outside, or -1 for a stored checkpoint
	reached    bool
	matches    bool
}

// comparer compares the log, leaf by leaf, with the stored tiles and the checkpoints. It is not
// safe for concurrent use.
type comparer struct {
	tiles  *storedTree
	signed *tileReader       // verifies tiles against the last checkpoint that they match; nil if none
	all    *tileReader       // verifies tiles against the edge file
	checks []checkpointCheck // sorted by size

	live         edge          // the tree of the log as it is now
	next         int           // index of the next entry of checks
	shift        int64         // stored leaf index minus current index: records removed minus records inserted
	last         events.Record // the latest record read
	found        findings
	leafFindings int64 // number of findings about leaves
	searches     int   // number of changed records found so far; see maxSearches
	ended        bool  // the end of the log was reached

	tileIndex   int64 // index of the loaded tile, or -1
	tile        []tlog.Hash
	tileDamaged bool           // the loaded tile is damaged
	want        tlog.Hash      // expected hash of the damaged tile; zero if unknown
	reported    map[int64]bool // damaged tiles already reported
	window      *window        // records since an unclassified difference, or nil
}

// window buffers the records that follow a difference, so that the difference can be classified.
type window struct {
	first   int64 // leaf index of the first record
	records []events.Record
	hashes  []tlog.Hash
}

// windowLeaves is the size of a window. It limits how long a run of removed, inserted or reordered
// records can be recognised as such.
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

// addLeaves compares the next records of the log.
func (c *comparer) addLeaves(records []events.Record, hashes []tlog.Hash) error {
	c.checkRoots() // a checkpoint of size 0 must be compared before the first leaf is added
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

// checkRoots compares the current root with every checkpoint of the current size.
func (c *comparer) checkRoots() {
	for ; c.next < len(c.checks) && c.checks[c.next].checkpoint.Size == c.live.size; c.next++ {
		m := &c.checks[c.next]
		m.reached, m.matches = true, c.live.root() == m.checkpoint.Root
	}
}

// checkFullTile is called for each tile that the log's records complete. It compares a tile above
// level 0 with the stored one. The leaves of a level 0 tile have been compared one by one, unless
// the stored tile is damaged.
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

// checkDamagedTile uses the parent tile to check whether the records of a damaged level 0 tile have
// changed.
func (c *comparer) checkDamagedTile(n int64, hashes []tlog.Hash) {
	if c.tileIndex != n || !c.tileDamaged || c.shift != 0 {
		return
	}
	first := n << tileHeight
	if c.want == (tlog.Hash{}) || rootOf(hashes) == c.want {
		return
	}
	c.leafFindings++
	c.found.add(newFinding(History, first, tileWidth, nil, "one or more of these records changed; the tile needed to identify them is damaged"))
}

// compare compares one leaf with the stored hash.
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

// recorded returns the stored hash of a leaf, and false if that is unavailable. A tile that a
// checkpoint covers is trusted only if it is consistent with that checkpoint.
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
