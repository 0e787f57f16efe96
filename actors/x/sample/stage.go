package sample

import (
	"iter"
	"slices"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A Chunk says what the outcome of a chunk rests on. Jobs are named as in a job's report, where the
// empty string stands for the chunk's first job.
type Chunk struct {
	Job      string
	voters   voterList
	history  *History // nil for most chunks
	Settled  bool
	Verified bool // it has an output
	Checked  bool // the referee has computed it
}

// History is the rarely needed part of a [Chunk].
type History struct {
	Recomputations uint32 // the number of jobs that were submitted to compute the chunk again
	Next           string // the one of them that is open, if any
	Replaced       bool   // one of them has taken the place of the job Previous
	Previous       string
	dissenters     voterList // the workers that returned another outcome, in this job or the previous one
}

// History returns a copy of the chunk's history.
func (c Chunk) History() History {
	if c.history == nil {
		return History{}
	}
	return *c.history
}

const pageSize = 128

type page [pageSize]Chunk

// A stage holds the chunks of one stage. Its pages are copied on write.
type stage struct {
	pages []*page

	verified    uint32 // chunks with an output
	checked     uint32 // those of them that the referee has computed
	recomputing uint32 // chunks with an open recomputation

	draw   *eventv1.SampleDrawn // the latest, or nil
	void   bool                 // that draw cannot support a statement
	report *eventv1.StageSample // set when the sample is closed
}

func (s *stage) chunk(n uint32) Chunk {
	if i := int(n / pageSize); i < len(s.pages) && s.pages[i] != nil {
		return s.pages[i][n%pageSize]
	}
	return Chunk{}
}

// settled yields the chunks that have an outcome.
func (s *stage) settled() iter.Seq2[uint32, Chunk] {
	return func(yield func(uint32, Chunk) bool) {
		for n := range uint32(len(s.pages)) * pageSize {
			if c := s.chunk(n); c.Settled && !yield(n, c) {
				return
			}
		}
	}
}

// A stageEditor changes a stage without affecting its earlier copies.
type stageEditor struct {
	*stage
	shared []*page
}

func (s *stage) edit() stageEditor {
	e := stageEditor{stage: s, shared: s.pages}
	s.pages = slices.Clone(s.pages)
	return e
}

func (e stageEditor) set(n uint32, c Chunk, h History) {
	c.history = nil
	if h != (History{}) {
		c.history = new(h)
	}
	old := e.chunk(n)
	e.verified += one(c.Verified) - one(old.Verified)
	e.checked += one(c.Verified && c.Checked) - one(old.Verified && old.Checked)
	e.recomputing += one(h.Next != "") - one(old.History().Next != "")

	i := int(n / pageSize)
	for i >= len(e.pages) {
		e.pages = append(e.pages, nil)
	}
	switch {
	case e.pages[i] == nil:
		e.pages[i] = new(page)
	case i < len(e.shared) && e.pages[i] == e.shared[i]:
		e.pages[i] = new(*e.shared[i])
	}
	e.pages[i][n%pageSize] = c
}

// endRecomputation forgets a chunk's open recomputation. If checked is set, the referee has computed the chunk.
func (e stageEditor) endRecomputation(n uint32, checked bool) {
	c := e.chunk(n)
	c.Checked = c.Checked || checked
	h := c.History()
	h.Next = ""
	e.set(n, c, h)
}

func one(b bool) uint32 {
	if b {
		return 1
	}
	return 0
}
