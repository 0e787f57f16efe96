package kurrent

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"github.com/shardy-network/orchestrator/events"
)

// The gaps are stored in pages, in order of position. A drop writes again only the pages that it changes, and a reader
// loads only those that it passes.
const (
	gapPageBytes = 128 << 10 // A page is split when it has twice this size.
	cachedPages  = 16
	// gapHeaderBytes is the size of a gap's number, positions, time and data length, each of which takes 8 bytes.
	gapHeaderBytes = 5 * 8
)

// A pageRef names the page with the gaps that follow those of the previous page, up to and including the one at Last.
type pageRef struct {
	objectID
	Last events.Position `json:"last"`
}

// A storedGap is a gap with the number of the drop that wrote it.
type storedGap struct {
	events.Gap
	number uint64
}

func (g *storedGap) record() events.Record {
	r := g.Record(g.number)
	r.Data = slices.Clone(r.Data)
	return r
}

type gapPage struct {
	ref  pageRef
	gaps []storedGap
}

func appendGap(page []byte, g *storedGap) []byte {
	for _, n := range []uint64{g.number, uint64(g.After), uint64(g.Last), uint64(g.Time.UnixMicro()), uint64(len(g.Data))} {
		page = binary.BigEndian.AppendUint64(page, n)
	}
	return append(page, g.Data...)
}

// parseGaps returns the gaps of a page, which share its bytes. It reports false unless they are in order.
func parseGaps(page []byte) (gaps []storedGap, ok bool) {
	var end events.Position
	for len(page) >= gapHeaderBytes {
		next := func() uint64 {
			n := binary.BigEndian.Uint64(page)
			page = page[8:]
			return n
		}
		g := storedGap{number: next()}
		g.After = events.Position(next())
		g.Last = events.Position(next())
		g.Time = time.UnixMicro(int64(next()))
		size := next()
		if size > uint64(len(page)) || g.After < end || g.Last <= g.After {
			return nil, false
		}
		g.Data = page[:size]
		page = page[size:]
		end = g.Last
		gaps = append(gaps, g)
	}
	return gaps, len(page) == 0 && len(gaps) > 0
}

// loadGaps returns the gaps of a page. They must not be modified.
func (l *Log) loadGaps(ctx context.Context, ref pageRef) ([]storedGap, error) {
	j := l.journal
	j.mu.Lock()
	cached := j.pages
	j.mu.Unlock()
	if i := slices.IndexFunc(cached, func(p gapPage) bool { return p.ref == ref }); i >= 0 {
		return cached[i].gaps, nil
	}
	data, err := l.readObject(ctx, ref.objectID)
	if err != nil {
		return nil, err
	}
	gaps, ok := parseGaps(data)
	if !ok || gaps[len(gaps)-1].Last != ref.Last {
		return nil, fmt.Errorf("%w: the gaps in %s are damaged", events.ErrCorrupt, ref.stream())
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.pages = append([]gapPage{{ref: ref, gaps: gaps}}, j.pages[:min(len(j.pages), cachedPages-1)]...)
	return gaps, nil
}

// pageAt returns the index of the first page that ends at or after a position, or the number of pages.
func (m *dropManifest) pageAt(pos events.Position) int {
	i, _ := slices.BinarySearchFunc(m.Pages, pos, func(p pageRef, pos events.Position) int { return cmp.Compare(p.Last, pos) })
	return i
}

// gapAt returns the index of the first gap that ends at or after a position, or the number of gaps.
func gapAt(gaps []storedGap, pos events.Position) int {
	i, _ := slices.BinarySearchFunc(gaps, pos, func(g storedGap, pos events.Position) int { return cmp.Compare(g.Last, pos) })
	return i
}

// covers reports whether one of the gaps covers a position.
func covers(gaps []storedGap, pos events.Position) bool {
	i := gapAt(gaps, pos)
	return i < len(gaps) && gaps[i].After < pos
}

// mergeGaps merges new gaps into those of a page. It returns the new ones that end after the page as rest, and may
// change the beginning of the first of them.
func mergeGaps(page, fresh []storedGap) (merged, rest []storedGap) {
	for _, old := range page {
		replaced := false
		for len(fresh) > 0 && fresh[0].After < old.Last && !replaced {
			replaced = fresh[0].Last >= old.Last
			if replaced {
				fresh[0].After = min(fresh[0].After, old.After)
			}
			if fresh[0].Last <= old.Last {
				merged = append(merged, fresh[0])
				fresh = fresh[1:]
			}
		}
		if !replaced {
			merged = append(merged, old)
		}
	}
	return merged, fresh
}

// A pageWriter builds the list of pages that follows a drop.
type pageWriter struct {
	objects  *objectWriter
	pages    []pageRef
	obsolete []objectID
	waiting  []storedGap
	bytes    int // of waiting
}

// merge writes the pages that the gaps of a drop change.
func (w *pageWriter) merge(ctx context.Context, pages []pageRef, d *events.Drop) error {
	fresh := make([]storedGap, len(d.Gaps))
	for i, g := range d.Gaps {
		fresh[i] = storedGap{Gap: g, number: d.Number}
	}
	for i, ref := range pages {
		// The last page also takes the gaps after it, or else every drop would leave a small page.
		if len(fresh) == 0 || fresh[0].After >= ref.Last && i < len(pages)-1 {
			if err := w.flush(ctx, w.bytes); err != nil {
				return err
			}
			w.pages = append(w.pages, ref)
			continue
		}
		gaps, err := w.objects.l.loadGaps(ctx, ref)
		if err != nil {
			return err
		}
		w.obsolete = append(w.obsolete, ref.objectID)
		gaps, fresh = mergeGaps(gaps, fresh)
		if err := w.add(ctx, gaps); err != nil {
			return err
		}
	}
	if err := w.add(ctx, fresh); err != nil {
		return err
	}
	return w.flush(ctx, w.bytes)
}

func (w *pageWriter) add(ctx context.Context, gaps []storedGap) error {
	for _, g := range gaps {
		w.waiting = append(w.waiting, g)
		w.bytes += gapHeaderBytes + len(g.Data)
		if w.bytes < 2*gapPageBytes {
			continue
		}
		if err := w.flush(ctx, gapPageBytes); err != nil {
			return err
		}
	}
	return nil
}

// flush writes a page with as many of the waiting gaps as it takes to reach a size, unless that is 0.
func (w *pageWriter) flush(ctx context.Context, size int) (err error) {
	if size == 0 {
		return nil
	}
	var page []byte
	var ref pageRef
	for len(page) < size {
		page = appendGap(page, &w.waiting[0])
		ref.Last = w.waiting[0].Last
		w.waiting = w.waiting[1:]
	}
	w.bytes -= len(page)
	ref.objectID, err = w.objects.write(ctx, page)
	w.pages = append(w.pages, ref)
	return err
}
