package holdings

import (
	"context"
	"iter"

	"github.com/shardy-network/orchestrator/actors"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// This file gives a running deletion its work in pages. A page follows from what the log has recorded so far, and
// assumes nothing about the success of other pages. The only state between two pages is a cursor, and losing it
// costs one further scan.

// A Release is a pipeline, a job or an upload that must give up its content.
type Release struct {
	At    actors.Address
	Open  bool   // whether a pipeline or a job must be cancelled first
	Owner string // of an upload

	SubmittedUs int64 // of a pipeline or a job, for eventv1.DeleteContent
}

// A Cursor is a position among the releases or the erasures of a deletion. The zero Cursor is the beginning.
type Cursor string

// AfterWork is the position of the releases that follow those of the deleted work, which are mostly uploads.
const AfterWork Cursor = "\x01"

// Releases returns up to limit releases of the running deletion, and the cursor for the next call. It continues at the
// beginning if nothing follows the cursor, so the page is empty only if nothing is left. It omits the skipped entities.
func (x *Index) Releases(
	ctx context.Context, r *eventv1.DeletionRequested, skipped map[actors.Address]bool, from Cursor, limit int,
) (page []Release, next Cursor, err error) {
	err = x.view(ctx, func(s state) {
		page, next = readPage(selection{state: s, request: r, skipped: skipped}.releases, from, limit)
	})
	return page, next, err
}

// An UnheldSet selects among the blobs that nothing holds.
type UnheldSet int

// These are the sets that [Index.Unheld] lists.
const (
	AllUnheld   UnheldSet = iota
	EarlyUnheld           // the blobs that can be erased while the deletion still has releases to make
)

// Unheld returns up to limit blobs that nothing holds, and a cursor, as [Index.Releases] does. They are in the order
// in which they were stored, so that each round of erasure copies few of the log's files. Modules with sources and
// manifests come last.
func (x *Index) Unheld(
	ctx context.Context, set UnheldSet, from Cursor, limit int,
) (page [][32]byte, next Cursor, err error) {
	var end string
	if set == EarlyUnheld {
		end = moduleRank
	}
	err = x.view(ctx, func(s state) {
		unheld := rowSource(s, unheldRows, end, func(key, _ string) [][32]byte {
			return [][32]byte{array(s.unheldSum(key))}
		})
		page, next = readPage(unheld, from, limit)
	})
	return page, next, err
}

// Outcome returns the totals of the running deletion, or nil if it still has something to release or to erase. If the
// caller knows the totals, it can pass them to save a scan.
func (x *Index) Outcome(
	ctx context.Context, r *eventv1.DeletionRequested, known *eventv1.DeletionTotals,
) (totals *eventv1.DeletionTotals, err error) {
	err = x.view(ctx, func(s state) {
		totals = nil
		p := planner{selection: selection{state: s, request: r}, limit: x.maxEffects}
		switch {
		case countUpTo(p.releases(""), 1) > 0 || countUpTo(s.Scan(unheldRows), 1) > 0:
		case known != nil:
			totals = known
		default:
			totals = p.run().Totals
		}
	})
	return totals, err
}

// readPage returns up to limit distinct items from a cursor on or, if there are none, from the beginning. The next
// page begins with the key of this one's last item, whose other items may not have fitted.
func readPage[T comparable](items source[T], from Cursor, limit int) (page []T, next Cursor) {
	listed := map[T]bool{}
	for key, item := range items(string(from)) {
		if listed[item] {
			continue
		}
		listed[item] = true
		page = append(page, item)
		if len(page) >= limit {
			return page, Cursor(key)
		}
	}
	if len(page) == 0 && from != "" {
		return readPage(items, "", limit)
	}
	return page, ""
}

// releases is the source of the releases that are possible now. Each one can make later ones possible: a pipeline
// leaves its jobs, and a job its parts, its copies and its uploads.
func (s selection) releases(first string) iter.Seq2[string, Release] {
	roots := flatMap(s.roots(), func(root Release, yield func(Release) bool) bool {
		return s.staysOpen(root) || yield(root)
	})
	jobs := flatMap(concat(s.leftovers, s.obsolete()), func(j listedJob, yield func(Release) bool) bool {
		return yield(j.release())
	})
	work := concat(roots, jobs)
	uploads := flatMap(s.uploads(), func(sum string, yield func(Release) bool) bool {
		return s.yieldClaims(sum, s.blob(sum), yield)
	})
	afterWork := concat(flatMap(s.lingering(), s.yieldDependents), uploads)
	return flatMap(concat(work, afterWork), func(r Release, yield func(Release) bool) bool {
		return s.skipped[r.At] || yield(r)
	})(first)
}

// flatMap returns the items that expand yields for each item of a source. expand returns false once yield has.
func flatMap[T any](items source[T], expand func(item T, yield func(Release) bool) bool) source[Release] {
	return func(first string) iter.Seq2[string, Release] {
		return func(yield func(string, Release) bool) {
			for key, item := range items(first) {
				if !expand(item, func(r Release) bool { return yield(key, r) }) {
					return
				}
			}
		}
	}
}

// yieldDependents yields the copies and the claims that remain of a released blob, and the claims on its sources.
func (s selection) yieldDependents(sum string, yield func(Release) bool) bool {
	b := s.blob(sum)
	for id := range s.copiesOf(sum, b, 0) {
		if !yield(s.listJob(id).release()) {
			return false
		}
	}
	for _, source := range b.sources {
		if !s.yieldClaims(source, s.blob(source), yield) {
			return false
		}
	}
	return b.refs == 0 || s.yieldClaims(sum, b, yield)
}

func (s selection) yieldClaims(sum string, b blob, yield func(Release) bool) bool {
	for _, c := range s.releasedClaims(sum, b, func(string) uint64 { return 0 }) {
		if !yield(Release{At: contentAddress(sum), Owner: c.owner}) {
			return false
		}
	}
	return true
}
