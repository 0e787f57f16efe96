package sample

import (
	"container/heap"
	"math"
	"slices"

	"github.com/shardy-network/orchestrator/actors/x/chunkstate"
)

// An order holds the unchecked outputs of a stage by their rank in a draw.
type order struct {
	key     Key
	draw    uint32
	waiting rankHeap // some of these may have been checked since
	ranks   []uint64 // of all outputs, sorted; nil until they are needed, and after one was added or removed
}

type ranked struct {
	rank  uint64
	chunk uint32
}

func newOrder(key Key, s *stage) *order {
	o := &order{key: key, draw: s.draw.GetDraw()}
	for n, c := range s.All() {
		o.add(n, c)
	}
	return o
}

func (o *order) add(n uint32, c chunkstate.Record) {
	if c.Verified && !c.Checked {
		o.waiting = append(o.waiting, ranked{rank: o.key.Rank(n), chunk: n})
		heap.Fix(&o.waiting, len(o.waiting)-1)
	}
}

// first returns the wanted chunk with the lowest rank, if that is at most limit. It drops the chunks before it.
func (o *order) first(limit uint64, wanted func(chunk uint32) bool) (chunk uint32, ok bool) {
	for len(o.waiting) > 0 && o.waiting[0].rank <= limit {
		if wanted(o.waiting[0].chunk) {
			return o.waiting[0].chunk, true
		}
		heap.Pop(&o.waiting)
	}
	return 0, false
}

// nthRank returns the highest rank in a sample of n outputs.
func (o *order) nthRank(s *stage, n uint32) uint64 {
	if n >= s.Verified() {
		return math.MaxUint64
	}
	if o.ranks == nil {
		for chunk, c := range s.All() {
			if c.Verified {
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
