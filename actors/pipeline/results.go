package pipeline

import (
	"crypto/sha256"
	"math"
	"slices"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// pageSize is the number of chunks in one page of Results.
const pageSize = 128

// Results holds the outcome of each chunk of a stage, in about 40 bytes per chunk. It is immutable.
// Pages are copied on write, so an older Results remains valid and settling a batch copies only the
// pages that it touches.
type Results struct {
	pages    []*page
	settled  uint32 // chunks with an outcome
	failures uint32 // settled chunks without an output
	bytes    uint64 // total size of the outputs
}

type page struct {
	states [pageSize]chunkState
	sums   [pageSize][sha256.Size]byte
	sizes  [pageSize]uint64
	// sources holds the number of resumptions before each settled chunk's job was submitted, or reusedSource.
	sources [pageSize]uint16
}

const reusedSource = math.MaxUint16

type chunkState uint8

const (
	chunkUnsettled chunkState = iota
	chunkFailed
	chunkVerified
)

// A Range is the half-open range of chunks [From, To).
type Range struct{ From, To uint32 }

func (r Results) state(chunk uint32) chunkState {
	if n := chunk / pageSize; int(n) < len(r.pages) && r.pages[n] != nil {
		return r.pages[n].states[chunk%pageSize]
	}
	return chunkUnsettled
}

// Output returns the output of a chunk, or nil if the chunk is not verified.
func (r Results) Output(chunk uint32) *eventv1.BlobRef {
	if r.state(chunk) != chunkVerified {
		return nil
	}
	p, i := r.pages[chunk/pageSize], chunk%pageSize
	return &eventv1.BlobRef{Sha256: slices.Clone(p.sums[i][:]), Size: p.sizes[i]}
}

// Settled reports whether the chunk's job has ended.
func (r Results) Settled(chunk uint32) bool { return r.state(chunk) != chunkUnsettled }

// Failed reports whether the chunk's job ended without a verified output.
func (r Results) Failed(chunk uint32) bool { return r.state(chunk) == chunkFailed }

// source returns the entry of page.sources for a settled chunk.
func (r Results) source(chunk uint32) uint16 { return r.pages[chunk/pageSize].sources[chunk%pageSize] }

// reused reports whether the chunk's outcome comes from the job of another chunk.
func (r Results) reused(chunk uint32) bool {
	return r.Settled(chunk) && r.source(chunk) == reusedSource
}

// failed returns the failed chunks below submitted.
func (r Results) failed(submitted uint32) (chunks []uint32) {
	for i := uint32(0); i < submitted && uint32(len(chunks)) < r.failures; i++ {
		if r.Failed(i) {
			chunks = append(chunks, i)
		}
	}
	return chunks
}

// verified returns the number of chunks that have an output.
func (r Results) verified() uint32 { return r.settled - r.failures }

// with returns a copy of r with the outcomes of the jobs added. Chunk numbers must be below
// MaxStageChunks, and verified jobs must have a valid output. resumptions is the pipeline's count.
func (r Results) with(jobs []*eventv1.SettledJob, resumptions uint32) Results {
	next := r
	next.pages = slices.Clone(r.pages)
	for _, j := range jobs {
		source := uint16(resumptions)
		if j.GetReused() != "" {
			source = reusedSource
		} else if next.Settled(j.GetChunk()) {
			source = next.source(j.GetChunk())
		}
		p, i := next.unsettle(r, j.GetChunk())
		p.sources[i] = source
		next.settled++
		if !j.GetVerified() {
			p.states[i] = chunkFailed
			next.failures++
			continue
		}
		p.states[i] = chunkVerified
		p.sums[i] = [sha256.Size]byte(j.Output.Sha256)
		p.sizes[i] = j.Output.Size
		next.bytes += j.Output.Size
	}
	return next
}

// without returns a copy of r in which the chunks are unsettled. Chunk numbers must be below
// MaxStageChunks.
func (r Results) without(chunks []uint32) Results {
	next := r
	next.pages = slices.Clone(r.pages)
	for _, c := range chunks {
		next.unsettle(r, c)
	}
	return next
}

// unsettle removes a chunk's outcome and returns its page and its index there. It first copies the
// page if r still shares it with original.
func (r *Results) unsettle(original Results, chunk uint32) (*page, uint32) {
	n, i := int(chunk/pageSize), chunk%pageSize
	for n >= len(r.pages) {
		r.pages = append(r.pages, nil)
	}
	if r.pages[n] == nil {
		r.pages[n] = new(page)
	} else if n < len(original.pages) && r.pages[n] == original.pages[n] {
		r.pages[n] = new(*original.pages[n])
	}
	p := r.pages[n]
	if p.states[i] != chunkUnsettled {
		r.settled--
	}
	if p.states[i] == chunkFailed {
		r.failures--
	}
	r.bytes -= p.sizes[i]
	p.states[i] = chunkUnsettled
	p.sums[i] = [sha256.Size]byte{}
	p.sizes[i] = 0
	p.sources[i] = 0
	return p, i
}

// Equal reports whether r and o hold the same outcomes.
func (r Results) Equal(o Results) bool {
	at := func(r Results, n int) page {
		if n >= len(r.pages) || r.pages[n] == nil {
			return page{}
		}
		return *r.pages[n]
	}
	for n := range max(len(r.pages), len(o.pages)) {
		if at(r, n) != at(o, n) {
			return false
		}
	}
	return true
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

// open returns the ranges of unsettled chunks below submitted, without those that skip selects.
func (r Results) open(submitted uint32, skip func(chunk uint32) bool) (ranges []Range) {
	for i := range submitted {
		switch n := len(ranges); {
		case r.Settled(i) || skip(i):
		case n > 0 && ranges[n-1].To == i:
			ranges[n-1].To++
		default:
			ranges = append(ranges, Range{From: i, To: i + 1})
		}
	}
	return ranges
}
