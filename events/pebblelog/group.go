package pebblelog

import "github.com/shardy-network/orchestrator/events"

// These are the default size limits of a group, the writes that one sync makes durable. They are
// checked before a write is added, so the last write may exceed them.
const (
	maxGroupEvents = 4096
	maxGroupBytes  = 2 << 20
)

// blockBytes is the amount of record data that is compressed together. Reading one record
// decompresses its whole block.
const blockBytes = 16 << 10

// A group is the set of writes that one sync makes durable, together with the callers that wait for
// it. The sequencer's lock guards all fields while the group is open, and guards callbacks and
// outcome until the callers are notified.
type group struct {
	frames  []byte      // encoded frames other than blocks, without checksums
	records []byte      // encoded records, each prefixed with its length
	spans   []blockSpan // division of records into blocks
	blobs   []*blob     // entries of the blobs in frames; publish gives them their addresses
	events  int
	calls   int  // number of calls in the group
	roll    bool // whether a new segment is started before the group is written
	flush   bool // whether the group ends its generation, even if that is not full

	callbacks []func(error) // from AppendAhead
	outcome   *outcome      // shared by the blocked callers; nil if there are none

	// The committer owns the following fields.
	at     address      // where the group was written
	blocks []blockEntry // where its blocks were written
	// endsGeneration holds the index changes to write to Pebble once this group is durable. It is
	// nil unless this is the last group of a generation.
	endsGeneration *generation
}

// A blockSpan is the byte range of group.records that becomes one block.
type blockSpan struct {
	begin, end int
	last       uint64 // position of the block's last record
}

// An outcome is the result of committing a group.
type outcome struct {
	done chan struct{}
	err  error // set before done is closed
}

func (g *group) bytes() int { return len(g.frames) + len(g.records) }

// ensureOutcome returns the outcome that the group's callers wait for. It is created on demand,
// because AppendAhead and Stage do not wait. The sequencer must be locked.
func (g *group) ensureOutcome() *outcome {
	if g.outcome == nil {
		g.outcome = &outcome{done: make(chan struct{})}
	}
	return g.outcome
}

// addRecord encodes a record into the open group. It only notes where the blocks end, and leaves
// their compression to the committer, which does it without the sequencer's lock.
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
	c.end = len(g.records)
	c.last = pos
	g.events++
}

// reset empties a committed group, and keeps its buffers for reuse. The entries of pending blobs
// point into g.frames, so the group must have been published.
func (g *group) reset() {
	*g = group{
		frames:    g.frames[:0],
		records:   g.records[:0],
		spans:     g.spans[:0],
		blobs:     g.blobs[:0],
		callbacks: g.callbacks[:0],
		blocks:    g.blocks[:0],
	}
}
