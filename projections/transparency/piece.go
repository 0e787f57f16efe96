package transparency

import (
	"context"
	"fmt"
	"iter"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/shardy-network/orchestrator/events"
)

var errMisplacedGap = fmt.Errorf("%w: a gap is out of place", events.ErrCorrupt)

// A piece is what the log has at an index of the tree: the leaf of a record, or a subtree of a gap.
type piece struct {
	Subtree
	index   int64          // of its first leaf
	record  *events.Record // the leaf's record, or the gap's
	dropped bool
	// resume is a position after which a read of the log reaches the leaf that follows the piece. Within a gap, that is
	// a position before the gap's record.
	resume events.Position
}

func (p *piece) end() int64 { return p.index + 1<<p.Height }

// A counter numbers the leaves of consecutive records.
type counter struct {
	next int64           // the index of the next leaf
	at   events.Position // a position between the last leaf and the next record
	// mayOverlap reports whether a gap may begin before the next leaf. That happens if a reader begins within a gap, or
	// if records are dropped after it has read them. If it is nil, no gap may.
	mayOverlap func(gap *events.Record) bool
}

// count passes the pieces of the next record to each, and returns the first error. The hash is that of the record's leaf,
// and is ignored for a gap. The first piece of an overlapping gap may begin with leaves that were counted before.
func (c *counter) count(r *events.Record, leaf tlog.Hash, each func(piece) error) error {
	before := c.at
	c.at = r.Pos
	if !r.IsGap() {
		c.next++
		return each(piece{Subtree: Subtree{Hash: leaf}, index: c.next - 1, record: r, resume: r.Pos})
	}
	gap, _, err := ParseGap(r.Data)
	if err != nil {
		return fmt.Errorf("position %d: %w", r.Pos, err)
	}
	if gap.First > c.next || gap.First < c.next && (c.mayOverlap == nil || !c.mayOverlap(r)) {
		return fmt.Errorf("%w: the one at position %d begins with leaf %d, but follows %d leaves", errMisplacedGap, r.Pos, gap.First, c.next)
	}
	p := piece{index: gap.First, record: r, dropped: true, resume: before}
	for _, s := range gap.Subtrees {
		p.Subtree = s
		if p.end() == gap.End() {
			p.resume = r.Pos
		}
		if p.end() > c.next {
			c.next = p.end()
			if err := each(p); err != nil {
				return err
			}
		}
		p.index = p.end()
	}
	return nil
}

// scan passes the pieces of the rest of the log to each. See the function scan.
func (c *counter) scan(ctx context.Context, log Log, workers int, each func(piece) error) error {
	return scan(ctx, log, c.at, workers, func(records []events.Record, hashes []tlog.Hash) error {
		for i := range records {
			if err := c.count(&records[i], hashes[i], each); err != nil {
				return err
			}
		}
		return nil
	})
}

// piecesFrom yields the pieces from the beginning of a level 0 tile onwards. It ends with its first error. The positions
// are those of storedTree.
func piecesFrom(ctx context.Context, log Log, positions []events.Position, first int64) iter.Seq2[piece, error] {
	return func(yield func(piece, error) bool) {
		c := counter{next: first, at: positionBefore(positions, first), mayOverlap: func(*events.Record) bool { return true }}
		stopped := false
		each := func(p piece) error {
			stopped = !yield(p, nil)
			if stopped {
				return errStopScan
			}
			return nil
		}
		var leaf tlog.Hash
		var buf []byte
		for r, err := range log.ReadAll(ctx, c.at, events.Filter{}) {
			if err == nil {
				leaf, buf = hashLeaf(buf, &r)
				err = c.count(&r, leaf, each)
			}
			if err != nil {
				if !stopped {
					yield(piece{}, err)
				}
				return
			}
		}
	}
}
