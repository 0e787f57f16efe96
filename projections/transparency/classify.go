package transparency

import (
	"cmp"
	"fmt"
	"slices"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/phrase"
)

// maxSearches limits the changed records on which describeChange runs its brute-force search.
const maxSearches = 3

// resolveWindow classifies the difference at the start of c.window, the records buffered since a
// leaf failed to match. It then compares the remaining buffered records again, and repeats this for
// each further difference.
func (c *comparer) resolveWindow() {
	for c.window != nil {
		w := c.window
		c.window = nil
		was := c.recordedFrom(w.first+c.shift, windowLeaves)
		skip := c.classify(w, was)
		for i := skip; i < len(w.hashes); i++ {
			index := w.first + int64(i)
			if want, ok := c.recorded(index + c.shift); ok && want != w.hashes[i] {
				c.window = &window{first: index, records: w.records[i:], hashes: w.hashes[i:]}
				break
			}
		}
		if c.window != nil && len(c.window.hashes) < windowLeaves && !c.ended {
			return // wait for more records
		}
	}
}

// recordedFrom returns up to n stored leaf hashes from index. It stops at the first unavailable
// one.
func (c *comparer) recordedFrom(index int64, n int) []tlog.Hash {
	out := make([]tlog.Hash, 0, n)
	for range n {
		h, ok := c.recorded(index + int64(len(out)))
		if !ok {
			break
		}
		out = append(out, h)
	}
	return out
}

// classify adds a finding that says how the records buffered in w differ from was, the leaf hashes
// that the tree stored for them. Their first leaves must differ. It returns the number of buffered
// records that the finding accounts for.
func (c *comparer) classify(w *window, was []tlog.Hash) int {
	r := &w.records[0]
	is := w.hashes
	goneTo := slices.Index(is, was[0])   // current offset of the first stored leaf
	cameFrom := slices.Index(was, is[0]) // stored offset of the first current leaf
	c.leafFindings++
	switch {
	case goneTo > 0 && cameFrom > 0:
		n := resync(is, was, max(goneTo, cameFrom)+1)
		c.found.add(newFinding(Reordered, w.first, int64(n), r, "was recorded as leaf %d; the record of this leaf is now %s", w.first+c.shift+int64(cameFrom),
			recordName(&w.records[goneTo])))
		return n
	case cameFrom > 0:
		c.found.add(newFinding(Removed, w.first, int64(cameFrom), r, "%s before this one %s removed", phrase.Count(cameFrom, "record"), wasWere(cameFrom)))
		c.shift += int64(cameFrom)
		return 0
	case goneTo > 0:
		c.found.add(newFinding(Inserted, w.first, int64(goneTo), r, "%s %s inserted here", phrase.Count(goneTo, "record"), wasWere(goneTo)))
		c.shift -= int64(goneTo)
		return goneTo
	}
	n := resync(is, was, 1)
	detail := "none of the following records matches its stored leaf"
	if c.searches++; c.searches <= maxSearches {
		detail = describeChange(*r, was[0])
	} else if n < len(is) {
		detail = "the record differs"
	}
	if n > 1 {
		detail += fmt.Sprintf(" (%s differ in a row)", phrase.Count(n, "record"))
	}
	c.found.add(newFinding(Changed, w.first, int64(n), r, "%s", detail))
	return n
}

// resync returns the first index, at or after from, at which the current and the stored leaf hashes
// are equal again, or len(is) if there is none.
func resync(is, was []tlog.Hash, from int) int {
	for i := from; i < min(len(is), len(was)); i++ {
		if is[i] == was[i] {
			return i
		}
	}
	return len(is)
}

// finish reports the findings that are known only at the end of the log. The argument is the
// corruption error that ended the scan, or nil.
func (c *comparer) finish(broken error) {
	c.checkRoots()
	c.ended = true
	c.resolveWindow()
	size := c.live.size
	last := "it is empty"
	if size > 0 {
		last = "its last record is " + recordName(&c.last)
	}
	switch {
	case broken != nil:
		c.leafFindings++
		c.found.add(newFinding(Unreadable, size, 1, nil, "%v; %s", broken, last))
	case size+c.shift < c.tiles.edge.size:
		c.leafFindings++
		c.found.add(newFinding(Truncated, size, c.tiles.edge.size-c.shift-size, nil, "%s missing at the end of the log; %s",
			phrase.Count(int(c.tiles.edge.size-c.shift-size), "record"), last))
	}
	var good, outside int64 // sizes of the last matching stored checkpoint and the last matching external one
	var matched int64       // size of the largest checkpoint that matches
	for _, m := range c.checks {
		if m.matches {
			matched = m.checkpoint.Size
		}
	}
	for _, m := range c.checks {
		switch {
		case m.skipped && m.outside < 0 && m.checkpoint.Size < matched:
		case m.skipped:
			c.found.add(newFinding(Dropped, m.checkpoint.Size-1, 1, nil, "the checkpoint of %d leaves ends within dropped history, and cannot be "+
				"compared; verify it against the whole history, with `shardy audit verify --backup DEST`", m.checkpoint.Size))
		case m.matches && m.outside >= 0:
			outside = m.checkpoint.Size
		case m.matches:
			good = m.checkpoint.Size
		case m.outside >= 0:
			c.outsideFinding(m, outside, last)
		case c.leafFindings > 0: // an earlier finding explains the mismatch
		case !m.reached:
			c.leafFindings++
			c.found.add(newFinding(Truncated, size, m.checkpoint.Size-size, nil, "a checkpoint covers %d records; %s", m.checkpoint.Size, last))
		default:
			c.leafFindings++
			c.found.add(newFinding(History, good, m.checkpoint.Size-good, nil, "one or more of these records changed: the log does not match the "+
				"checkpoint of %d leaves, and the tiles were changed with it", m.checkpoint.Size))
		}
	}
	slices.SortStableFunc(c.found.kept, func(a, b Finding) int { return cmp.Compare(a.Index, b.Index) })
}

func (c *comparer) outsideFinding(m checkpointCheck, good int64, last string) {
	if !m.reached {
		c.found.add(newFinding(Outside, c.live.size, m.checkpoint.Size-c.live.size, nil, "the checkpoint covers %d records, the log has %d; %s",
			m.checkpoint.Size, c.live.size, last))
		return
	}
	c.found.add(newFinding(Outside, good, m.checkpoint.Size-good, nil, "the log does not match the checkpoint of %d leaves: one or more of these "+
		"records differ, or the checkpoint belongs to another log", m.checkpoint.Size))
}

func sortChecks(m []checkpointCheck) {
	slices.SortStableFunc(m, func(a, b checkpointCheck) int { return cmp.Compare(a.checkpoint.Size, b.checkpoint.Size) })
}

func recordName(r *events.Record) string {
	return fmt.Sprintf("%s revision %d at position %d", r.Stream, r.Rev, r.Pos)
}

func wasWere(n int) string {
	if n == 1 {
		return "was"
	}
	return "were"
}
