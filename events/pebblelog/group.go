package pebblelog

import "github.com/shardy-network/orchestrator/events"

// Bounds of a group, checked before each call, so that one call may exceed them.
const (
	maxGroupEvents = 4096
	maxGroupBytes  = 2 << 20
)

// blockBytes is how many bytes of records are compressed together, and so decompressed to read one of them.
const blockBytes = 16 << 10

// group is what one sync makes durable, and who waits for it. The desk's lock guards it while it is open, and told and
// outcome until it is answered.
type group struct {
	frames  []byte      // all but those of records, without checksums
	records []byte      // each behind its length
	spans   []blockSpan // of records into blocks
	blobs   []*blob
	events  int
	calls   int  // calls that it serves
	roll    bool // it begins a segment

	callbacks []func(error) // of those who do not wait
	outcome   *outcome      // of those who do; nil: nobody

	// The committer's.
	at             address
	blocks         []blockEntry
	endsGeneration *generation // not nil: it is the last group of that one
}

// cut is a block of a group's records.
type blockSpan struct {
	begin, end int
	last       uint64 // position
}

// outcome is what became of a group.
type outcome struct {
	done chan struct{}
	err  error // set before done is closed
}

func (g *group) bytes() int { return len(g.frames) + len(g.records) }

func (g *group) ensureOutcome() *outcome {
	if g.outcome == nil {
		g.outcome = &outcome{done: make(chan struct{})}
	}
	return g.outcome
}

func (g *group) addRecord(stream string, d *events.Draft, pos, rev uint64, micros int64) {
	from := len(g.records)
	g.records = appendRecord(append(g.records, 0, 0, 0, 0), stream, d)
	body := g.records[from+4:]
	le.PutUint32(g.records[from:], uint32(len(body)))
	seal(body, pos, rev, micros)
	if n := len(g.spans); n == 0 || len(g.records)-g.spans[n-1].begin > blockBytes {
		g.spans = append(g.spans, blockSpan{begin: from})
	}
	c := &g.spans[len(g.spans)-1]
	c.end, c.last = len(g.records), pos
	g.events++
}

// reset makes an answered group empty.
func (g *group) reset() {
	*g = group{frames: g.frames[:0], records: g.records[:0], spans: g.spans[:0], blobs: g.blobs[:0], callbacks: g.callbacks[:0], blocks: g.blocks[:0]}
}
