package transparency

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"time"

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
	skipped    bool // it ends within a dropped subtree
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
	leafFindings int64    // number of findings about leaves
	searches     int      // number of changed records found so far; see maxSearches
	ended        bool     // the end of the log, or a gap, was reached
	horizon      *Horizon // set by compareLog
	firstTile    int64    // the level 0 tiles before this one are not stored

	tileIndex int64 // index of the loaded tile, or -1
	tile      tile
	want      tlog.Hash      // expected hash of the loaded tile if it is unavailable; zero if unknown
	reported  map[int64]bool // damaged tiles already reported
	window    *window        // records since an unclassified difference, or nil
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
	c := &comparer{tiles: tiles, found: findings{max: maxFound}, firstTile: tiles.edge.firstTile, tileIndex: -1, reported: map[int64]bool{}}
	for _, k := range kept {
		c.checks = append(c.checks, checkpointCheck{checkpoint: k.Checkpoint, outside: -1})
	}
	for i, o := range outside {
		c.checks = append(c.checks, checkpointCheck{checkpoint: o, outside: i})
	}
	sortChecks(c.checks)
	c.all = &tileReader{edge: tiles.edge, read: tiles.fullTile, cache: newTileCache()}
	for i := len(kept) - 1; i >= 0 && c.signed == nil; i-- {
		if e, err := tiles.edgeAt(kept[i].Checkpoint.Size); err == nil && e.root() == kept[i].Checkpoint.Root {
			c.signed = &tileReader{edge: e, read: tiles.fullTile, cache: newTileCache()}
		}
	}
	return c
}

// compareLog compares the whole log. A corrupt log is a finding, and any other failure to read it is an error.
func (c *comparer) compareLog(ctx context.Context, log Log, opts VerifyOptions) error {
	base, err := readBase(ctx, log)
	if err != nil {
		return err
	}
	gaps := horizonCheck{found: &c.found, now: time.Now(), base: base, keepsDropped: opts.KeepsDropped}
	// A long comparison might never end if every drop made it start again.
	leaves := counter{mayOverlap: func(gap *events.Record) bool { return gap.Rev > base.GetNumber() }}
	c.checkRoots() // A checkpoint of size 0 must be compared before the first leaf is added.
	broken := leaves.scan(ctx, log, opts.Workers, func(p piece) error {
		gaps.add(p)
		c.add(p)
		return nil
	})
	if broken != nil && !errors.Is(broken, events.ErrCorrupt) {
		return broken
	}
	c.horizon = HorizonOf(base)
	if broken == nil {
		latest, err := readBase(ctx, log)
		if err != nil {
			return err
		}
		c.horizon = gaps.finish(latest)
	}
	c.finish(broken)
	return nil
}

// add compares the next piece of the log.
func (c *comparer) add(p piece) {
	if p.dropped {
		c.compareDropped(p)
	}
	c.live.put(p, c.checkFullTile)
	if !p.dropped {
		c.compare(p.index, p.record, p.Hash)
	}
	c.checkRoots()
	c.last = *p.record
}

// compareDropped compares a dropped subtree with the stored tile, if that still exists.
func (c *comparer) compareDropped(p piece) {
	c.ended = true // A window has only consecutive records.
	c.resolveWindow()
	c.ended = false
	if c.shift != 0 || p.end() > c.tiles.edge.size || !c.load(p.index>>tileHeight) {
		return
	}
	if want, known := c.tile.node(p.Height, int(p.index%tileWidth)); known && want != p.Hash {
		c.leafFindings++
		c.found.add(newFinding(Changed, p.index, 1<<p.Height, p.record, "the gap's hash differs from that of the records that it replaces"))
	}
}

// checkRoots compares the current root with every checkpoint of the current size.
func (c *comparer) checkRoots() {
	for ; c.next < len(c.checks) && c.checks[c.next].checkpoint.Size <= c.live.size; c.next++ {
		m := &c.checks[c.next]
		m.reached = true
		m.skipped = m.checkpoint.Size < c.live.size
		m.matches = !m.skipped && c.live.root() == m.checkpoint.Root
	}
}

// checkFullTile is called for each tile that the log's records complete. It compares a tile above
// level 0 with the stored one. The leaves of a level 0 tile have been compared one by one, unless
// the stored tile is damaged or was removed.
func (c *comparer) checkFullTile(level int, n int64, full tile) {
	if level == 0 {
		c.checkUnavailableTile(n, full)
		return
	}
	if c.leafFindings > 0 || n >= c.tiles.edge.size>>(tileHeight*(level+1)) {
		return
	}
	there, err := c.tiles.fullTile(level, n)
	if err == nil && there.root() != full.root() {
		err = fmt.Errorf("%w: %s", ErrDamaged, tileName(level, n))
	}
	if err != nil {
		first := n << (tileHeight * (level + 1))
		c.found.add(newFinding(Tile, first, int64(1)<<(tileHeight*(level+1)), nil, "%v", describeTileError(err)))
	}
}

// checkUnavailableTile uses the parent tile to check whether the records of a damaged or removed
// level 0 tile have changed.
func (c *comparer) checkUnavailableTile(n int64, full tile) {
	if c.shift != 0 || c.window != nil || n >= c.tiles.edge.size>>tileHeight || c.load(n) {
		return
	}
	if c.want == (tlog.Hash{}) || full.root() == c.want {
		return
	}
	reason := "is damaged"
	if n < c.firstTile {
		reason = "was removed at the horizon"
	}
	c.leafFindings++
	c.found.add(newFinding(History, n<<tileHeight, tileWidth, nil, "one or more of these records changed; the tile needed to identify them %s", reason))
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
	i := int(index % tileWidth)
	if !c.load(index>>tileHeight) || c.tile.heightAt(i) > 0 {
		return tlog.Hash{}, false
	}
	return c.tile.hashes[i], true
}

// load makes a level 0 tile of the stored tree the loaded one, and reports whether it is available.
func (c *comparer) load(n int64) bool {
	if n != c.tileIndex {
		c.tileIndex = n
		c.loadTile(n)
	}
	return c.tile.hashes != nil
}

func (c *comparer) loadTile(n int64) {
	c.want = tlog.Hash{}
	f := c.all
	if c.signed != nil && (n+1)<<tileHeight <= c.signed.edge.size {
		f = c.signed
	}
	var err error
	if c.tile, err = f.tile(0, n); err == nil {
		return
	}
	if above, err := f.tile(1, n/tileWidth); err == nil && n%tileWidth < int64(len(above.hashes)) {
		c.want = above.hashes[n%tileWidth]
	}
	if !c.reported[n] && !c.wasPruned(n, err) {
		c.reported[n] = true
		c.found.add(newFinding(Tile, n<<tileHeight, tileWidth, nil, "%v", describeTileError(err)))
	}
}

// wasPruned reports whether the horizon explains why a level 0 tile could not be read.
func (c *comparer) wasPruned(n int64, err error) bool {
	if n >= c.firstTile && errors.Is(err, fs.ErrNotExist) {
		// An orchestrator may have removed it since the comparison began.
		b, _ := c.tiles.dir.read(edgeFile)
		if e, _, err := decodeEdge(b); err == nil {
			c.firstTile = max(c.firstTile, e.firstTile)
		}
	}
	return n < c.firstTile
}

func describeTileError(err error) string {
	if errors.Is(err, fs.ErrNotExist) {
		return "a tile is missing: " + err.Error()
	}
	return err.Error()
}
