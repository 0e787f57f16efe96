package sample

import (
	"container/heap"
	"math"
	"slices"
)

// An order holds the unchecked chunks of a stage by their rank in a draw, whether or not they have an outcome yet.
type order struct {
	key     Key
	draw    uint32
	done    uint32   // the checks that have ended since the draw
	lowest  ranked   // of all chunks
	second  ranked   // the next after lowest
	waiting rankHeap // some of these may have been checked since
	queued  []bool   // by chunk, whether it is in waiting
	ranks   []uint64 // of all covered chunks, sorted; nil until they are needed, and after one was added or removed
}

type ranked struct {
	rank  uint64
	chunk uint32
}

func newOrder(key Key, draw uint32) *order {
	none := ranked{rank: math.MaxUint64}
	return &order{key: key, draw: draw, lowest: none, second: none}
}

// extend adds the chunks by which the stage has grown.
func (o *order) extend(chunks uint32) {
	for n := uint32(len(o.queued)); n < chunks; n++ {
		o.queued = append(o.queued, false)
		o.add(n)
	}
}

func (o *order) add(n uint32) {
	if int64(n) >= int64(len(o.queued)) || o.queued[n] {
		return
	}
	r := ranked{rank: o.key.Rank(n), chunk: n}
	if r.rank < o.lowest.rank {
		o.second = o.lowest
		o.lowest = r
	} else if r != o.lowest && r.rank < o.second.rank {
		o.second = r
	}
	o.queued[n] = true
	o.waiting = append(o.waiting, r)
	heap.Fix(&o.waiting, len(o.waiting)-1)
}

// first returns the wanted chunk with the lowest rank, if that is at most limit or the lowest of all. It drops the
// chunks before it.
func (o *order) first(limit uint64, wanted func(chunk uint32) bool) (chunk uint32, ok bool) {
	for len(o.waiting) > 0 && o.waiting[0].rank <= max(limit, o.lowest.rank) {
		chunk = o.waiting[0].chunk
		if wanted(chunk) {
			return chunk, true
		}
		o.queued[chunk] = false
		heap.Pop(&o.waiting)
	}
	return 0, false
}

// nthRank returns the highest rank in a sample of n chunks.
func (o *order) nthRank(s *stage, n uint32) uint64 {
	if chunks, _ := s.covered(); n >= chunks {
		return math.MaxUint64
	}
	if o.ranks == nil {
		for chunk, c := range s.All() {
			if s.covers(c) {
				o.ranks = append(o.ranks, o.key.Rank(chunk))
			}
		}
		slices.Sort(o.ranks)
	}
	return o.ranks[max(n, 1)-1]
}

// expectedRank estimates nthRank for a stage whose outputs are not all known.
func expectedRank(chunks, n uint32) uint64 {
	if n >= chunks {
		return math.MaxUint64
	}
	return math.MaxUint64 / uint64(chunks) * uint64(n)
}

type rankHeap []ranked

func (h rankHeap) Len() int           { return len(h) }
func (h rankHeap) Less(i, j int) bool { return h[i].rank < h[j].rank }
func (h rankHeap) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *rankHeap) Push(x any)        { *h = append(*h, x.(ranked)) }

func (h *rankHeap) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}
