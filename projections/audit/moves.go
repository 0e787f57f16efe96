package audit

import (
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/catalog"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/projections/transparency"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// These are the types of facts that decide what may be dropped.
const (
	typeContentDeleted = "ContentDeleted"
	typeSnapshot       = "WorkerSnapshotTaken"
	typeHorizonMoved   = "HorizonMoved"
)

var horizonStream = actors.HorizonAddress.Stream()

// A moveChecker compares the moves of the horizon with the rest of the log. It must see all own records and gaps in
// order.
type moveChecker struct {
	extent
	found findings

	leaves  uint64                // including the dropped ones
	inGaps  uint64                // the number of leaves that gaps stand for
	latest  *eventv1.HorizonMoved // nil before the first
	hasBase bool                  // whether the fact of the base's drop was seen
	moves   uint64                // the number of moves that were compared with the events that they list

	// units has what is not dropped yet, by partitionKey. It is used only if the log keeps dropped events.
	units map[string]*unit
}

// A unit is a job with its slots, or another stream.
type unit struct {
	events   uint64
	end      uint64 // the number of leaves up to its last event
	released bool   // It is deleted or finished.
	claims   int
	pipeline string   // of a job
	chain    string   // the job for which a segment ran
	slots    []string // the streams of a job's slots
	// starts has the first revision, and the later ones before which the stream can be truncated.
	starts []streamStart
}

type streamStart struct {
	rev uint64
	end uint64 // the number of leaves up to the revision before it
}

func newMoveChecker(opts Options) *moveChecker {
	return &moveChecker{extent: opts.extent, found: findings{max: opts.MaxFound}, units: map[string]*unit{}}
}

// takeGap checks that a gap is in its place, and before the horizon.
func (c *moveChecker) takeGap(r *events.Record) {
	gap, _, err := transparency.ParseGap(r.Data)
	switch {
	case err != nil:
		c.found.add(r, Malformed, "%v", err)
		return
	case uint64(gap.First) != c.leaves:
		c.found.add(r, Dropped, "the gap begins with event %d, but follows %d events", gap.First, c.leaves)
	case uint64(gap.End()) > c.base.GetSize() || r.Rev > c.base.GetNumber():
		c.found.add(r, Dropped, "events up to number %d are missing, but the horizon is at %d", gap.End(), c.base.GetSize())
	}
	c.leaves = uint64(gap.End())
	c.inGaps += uint64(gap.Leaves)
}

// take checks a leaf. It returns the streams that may begin again after it.
func (c *moveChecker) take(r *events.Record) (ended []string) {
	if c.base != nil && c.precedes(r.Pos) != (c.leaves < c.base.Size) && c.found.count == 0 {
		c.found.add(r, Dropped, "event %d is on the wrong side of the horizon's position %d", c.leaves, c.base.Position)
	}
	c.leaves++
	if c.keepsDropped {
		c.addToUnit(r)
	}
	if r.Type != typeHorizonMoved || r.Stream != horizonStream {
		return nil
	}
	fact, _ := events.Decode(*r)
	moved, ok := fact.(*eventv1.HorizonMoved)
	if !ok { // The replay reports it.
		return nil
	}
	if moved.Size < c.latest.GetSize() || moved.Size >= c.leaves {
		c.found.add(r, Dropped, "the horizon moves from event %d to %d, in event %d", c.latest.GetSize(), moved.Size, c.leaves-1)
	}
	switch number := r.Rev + 1; {
	case number == c.base.GetNumber():
		c.compareWithBase(r, moved)
	case number > c.base.GetNumber() && c.keepsDropped:
		ended = c.verifyMove(r, moved)
	}
	c.latest = moved
	return ended
}

// compareWithBase checks the latest drop. All gaps precede its fact.
func (c *moveChecker) compareWithBase(r *events.Record, moved *eventv1.HorizonMoved) {
	c.hasBase = true
	b := c.base
	if moved.Size != b.Size || moved.Dropped != b.Dropped || moved.BeforeUs != b.BeforeUs || moved.KeepMs != b.KeepMs || moved.Backup != b.Backup {
		c.found.add(r, Dropped, "the log's description of its horizon differs from this fact")
	}
	if moved.Dropped != c.inGaps {
		c.found.add(r, Dropped, "%d events are missing, but %d were announced", c.inGaps, moved.Dropped)
	}
}

// finish checks that the latest drop was announced.
func (c *moveChecker) finish() {
	if c.base != nil && !c.hasBase {
		r := &events.Record{Stream: horizonStream, Rev: c.base.Number - 1, Pos: events.Position(c.base.Position)}
		c.found.add(r, Dropped, "history was dropped, but the log lacks the fact that announces it")
	}
}

func (c *moveChecker) addToUnit(r *events.Record) {
	key := partitionKey(r.Stream)
	u := c.units[key]
	if u == nil {
		u = new(unit)
		c.units[strings.Clone(key)] = u
	}
	if start, ok := catalog.TruncatedBefore(r.Stream); ok && (u.events == 0 || r.Type == start) {
		u.starts = append(u.starts, streamStart{rev: r.Rev, end: u.end})
	}
	u.events++
	u.end = c.leaves
	if r.Rev == 0 && strings.HasPrefix(r.Stream, assignmentPrefix) {
		u.slots = append(u.slots, strings.Clone(r.Stream))
	}
	switch r.Type {
	case typeContentDeleted, "DeletionFinished":
		u.released = true
	case "ContentClaimed":
		u.claims++
	case "ClaimReleased":
		u.claims--
	case "JobSubmitted":
		fact, _ := events.Decode(*r)
		submitted, _ := fact.(*eventv1.JobSubmitted)
		u.pipeline = submitted.GetSpec().GetPipeline()
		u.chain = submitted.GetSpec().GetSegment().GetJob()
	}
}

// verifyMove compares a move with the events that it lists, and forgets those.
func (c *moveChecker) verifyMove(r *events.Record, moved *eventv1.HorizonMoved) (ended []string) {
	c.moves++
	before := c.found.count
	dropped := c.latest.GetDropped()
	for _, id := range moved.Jobs {
		ended = append(ended, jobPrefix+id)
	}
	ended = append(ended, moved.Streams...)
	for _, stream := range ended { // The range does not include the slots that it adds.
		u := c.units[partitionKey(stream)]
		if wrong := c.dropFault(stream, u, moved.Size); wrong != "" {
			c.found.add(r, Dropped, "the horizon drops %q, %s", stream, wrong)
		}
		if u != nil {
			dropped += u.events
			ended = append(ended, u.slots...)
			delete(c.units, partitionKey(stream))
		}
	}
	for _, t := range moved.Truncations {
		n, ok := c.units[t.GetStream()].truncate(t.GetFirst(), moved.Size)
		if !ok {
			c.found.add(r, Dropped, "%q cannot be truncated before revision %d at this horizon", t.GetStream(), t.GetFirst())
		}
		dropped += n
	}
	if dropped != moved.Dropped && c.found.count == before {
		c.found.add(r, Dropped, "the listed streams bring the dropped events to %d, but %d were announced", dropped, moved.Dropped)
	}
	return ended
}

// dropFault describes why a stream must not be dropped at a horizon, or returns "".
func (c *moveChecker) dropFault(stream string, u *unit, size uint64) string {
	switch {
	case u == nil:
		return "which does not exist"
	case u.end > size:
		return "which has events after it"
	}
	switch entityType, _, _ := strings.Cut(stream, "-"); entityType {
	case actors.JobType, actors.PipelineType:
		if !u.released {
			return "which was not deleted"
		}
		if p := c.units[pipelinePrefix+u.pipeline]; p != nil && !p.released {
			return "whose pipeline was not deleted"
		}
		if whole := c.units[partitionKey(jobPrefix+u.chain)]; u.chain != "" && whole != nil && !whole.released {
			return "a segment of a job that was not deleted"
		}
	case actors.DeletionType:
		if !u.released {
			return "which has not finished"
		}
	case actors.ContentType:
		if u.claims > 0 {
			return "which is still claimed"
		}
	case actors.WorkerType:
	default:
		return "which must stay for ever"
	}
	return ""
}

// truncate removes the revisions before first, and returns their number. It reports false if that is not allowed.
func (u *unit) truncate(first, size uint64) (uint64, bool) {
	if u == nil {
		return 0, false
	}
	i := slices.IndexFunc(u.starts, func(s streamStart) bool { return s.rev == first })
	if i < 1 || u.starts[i].end > size {
		return 0, false
	}
	n := first - u.starts[0].rev
	u.starts = slices.Delete(u.starts, 0, i)
	u.events -= n
	return n, true
}
