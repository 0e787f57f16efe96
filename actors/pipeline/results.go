package pipeline

import (
	"math/bits"
	"slices"

	"google.golang.org/protobuf/proto"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// pageSize is the number of chunks in one page of Results.
const pageSize = 256

// Results holds the outcome of each chunk of a stage. It is immutable. Pages are copied on write,
// so an older Results remains valid and settling a batch copies only the pages that it touches.
type Results struct{ pages []*page }

type page struct {
	verified [pageSize]*eventv1.BlobRef
	settled  [pageSize / 64]uint64 // one bit per chunk
	failures uint16                // number of chunks settled without an output
}

// A Range is the half-open range of chunks [From, To).
type Range struct{ From, To uint32 }

func (r Results) page(chunk uint32) *page {
	i := chunk / pageSize
	if int(i) >= len(r.pages) {
		return nil
	}
	return r.pages[i]
}

// Output returns the output of a chunk, or nil if the chunk is not verified.
func (r Results) Output(chunk uint32) *eventv1.BlobRef {
	if p := r.page(chunk); p != nil {
		return p.verified[chunk%pageSize]
	}
	return nil
}

// Settled reports whether the chunk's job has ended.
func (r Results) Settled(chunk uint32) bool {
	p := r.page(chunk)
	return p != nil && p.settled[chunk%pageSize/64]>>(chunk%64)&1 == 1
}

// Failed reports whether the chunk's job ended without a verified output.
func (r Results) Failed(chunk uint32) bool { return r.Settled(chunk) && r.Output(chunk) == nil }

// with returns a copy of r with the outcomes of the jobs added. Chunk numbers must be below
// MaxChunks.
func (r Results) with(jobs []*eventv1.SettledJob) Results {
	pages := slices.Clone(r.pages)
	fresh := make(map[uint32]bool)
	for _, j := range jobs {
		n := j.GetChunk() / pageSize
		for int(n) >= len(pages) {
			pages = append(pages, nil)
		}
		if !fresh[n] {
			p := new(page)
			if pages[n] != nil {
				*p = *pages[n]
			}
			pages[n], fresh[n] = p, true
		}
		pages[n].settle(j)
	}
	return Results{pages}
}

func (p *page) settle(j *eventv1.SettledJob) {
	i := j.GetChunk() % pageSize
	failed := p.settled[i/64]>>(i%64)&1 == 1 && p.verified[i] == nil
	p.settled[i/64] |= 1 << (i % 64)
	p.verified[i] = nil
	if j.GetVerified() {
		p.verified[i] = j.Output
	}
	switch {
	case failed && p.verified[i] != nil:
		p.failures--
	case !failed && p.verified[i] == nil:
		p.failures++
	}
}

// without returns a copy of r in which the chunks are unsettled. Chunk numbers must be below
// MaxChunks.
func (r Results) without(chunks []uint32) Results {
	pages := slices.Clone(r.pages)
	fresh := make(map[uint32]bool)
	for _, c := range chunks {
		n := c / pageSize
		if int(n) >= len(pages) || pages[n] == nil {
			continue
		}
		if !fresh[n] {
			p := *pages[n]
			pages[n], fresh[n] = &p, true
		}
		pages[n].reopen(c % pageSize)
	}
	return Results{pages}
}

func (p *page) reopen(i uint32) {
	bit := uint64(1) << (i % 64)
	if p.settled[i/64]&bit != 0 && p.verified[i] == nil {
		p.failures--
	}
	p.settled[i/64] &^= bit
	p.verified[i] = nil
}

// Equal reports whether r and o hold the same outcomes.
func (r Results) Equal(o Results) bool {
	for i := range uint32(max(len(r.pages), len(o.pages)) * pageSize) {
		if r.Settled(i) != o.Settled(i) || !proto.Equal(r.Output(i), o.Output(i)) {
			return false
		}
	}
	return true
}

// count returns the number of settled chunks, and the number of those without an output.
func (r Results) count() (settled, failures uint32) {
	for _, p := range r.pages {
		if p == nil {
			continue
		}
		for _, word := range p.settled {
			settled += uint32(bits.OnesCount64(word))
		}
		failures += uint32(p.failures)
	}
	return settled, failures
}

func (r Results) outputs(chunks uint32) []*eventv1.BlobRef {
	var list []*eventv1.BlobRef
	for i := range chunks {
		if ref := r.Output(i); ref != nil {
			list = append(list, ref)
		}
	}
	return list
}

// open returns the ranges of unsettled chunks below submitted.
func (r Results) open(submitted uint32) []Range {
	var ranges []Range
	for i := uint32(0); i < submitted; {
		if r.Settled(i) {
			i++
			continue
		}
		from := i
		for i < submitted && !r.Settled(i) {
			i++
		}
		ranges = append(ranges, Range{from, i})
	}
	return ranges
}
