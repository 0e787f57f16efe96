package esdbserver

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/events"
)

// parked is what a group has put aside: links in a stream of its own. Those below the metadata's $tb were replayed and
// settled since.
type parkedState struct {
	next          uint64 // the first link that waits
	end           uint64 // after the last link
	replayEnd     uint64 // links below are to be replayed
	unsettled     outstanding
	savedTruncate uint64 // $tb as it is in the log
}

const maxReason = 512 // bytes of why an event was parked

func (g *group) parkedStream() string {
	return groupStreams + groupKey(sourceName(g.source), g.name) + "-parked"
}

func (g *group) checkpointStream() string {
	return groupStreams + groupKey(sourceName(g.source), g.name) + "-checkpoint"
}

func isGroupStream(stream string) bool { return strings.HasPrefix(stream, groupStreams) }

func (p *parkedState) load(ctx context.Context, s *Server, stream string) error {
	last, ok, err := s.lastRevision(ctx, stream)
	if err != nil {
		return err
	}
	if ok {
		p.end = last + 1
		for r, err := range s.log.Read(ctx, stream, events.Span{Limit: 1}) {
			if err != nil {
				return err
			}
			p.next = r.Rev
		}
		w, err := s.visibleRange(ctx, stream)
		if err != nil {
			return err
		}
		p.next = min(max(p.next, w.first), p.end)
	}
	p.savedTruncate, p.unsettled.bound, p.replayEnd = p.next, p.next, p.next
	return nil
}

func (p *parkedState) dirty() bool { return p.unsettled.low() > p.savedTruncate }

// replay has the parked events below a place dealt again.
func (g *group) replay(limit uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.parked.replayEnd = max(g.parked.replayEnd, min(limit, g.parked.end))
	g.wake()
}

// link is what a parked event's link says, beside where it is.
type parkedMetadata struct {
	Reason string    `json:"reason"`
	Added  time.Time `json:"added"`
}

// parkAll writes the links of what is to be parked. What cannot be written is tried again.
func (g *group) parkAll() error {
	g.mu.Lock()
	requests := g.toPark
	g.toPark = nil
	g.mu.Unlock()
	for i, o := range requests {
		if err := g.park(o); err != nil {
			g.mu.Lock()
			g.toPark = append(requests[i:], g.toPark...)
			g.mu.Unlock()
			return err
		}
	}
	return nil
}

func (g *group) park(o parkRequest) error {
	ctx, cancel := context.WithTimeout(g.s.shutdown, groupTimeout)
	defer cancel()
	meta, err := json.Marshal(parkedMetadata{Reason: strings.ToValidUTF8(o.reason[:min(len(o.reason), maxReason)], "?"), Added: time.Now().UTC()})
	if err != nil {
		return err
	}
	r := o.f.record
	got, err := g.s.log.Append(ctx, g.parkedStream(), events.Any, events.Draft{
		ID: newUUID(), Type: typeLink, Data: fmt.Appendf(nil, "%d@%s", r.Rev, r.Stream), Meta: meta,
	})
	if err != nil {
		return err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.parked.end == 0 && got.Rev > 0 || g.parked.next > got.Rev { // the stream was begun again
		g.parked.next, g.parked.replayEnd = got.Rev, got.Rev
	}
	g.parked.end = got.Rev + 1
	g.settle(o.f)
	return nil
}

// unpark takes in parked events that are to be replayed.
func (g *group) unpark(ctx context.Context) (more bool, err error) {
	g.mu.Lock()
	from, until := g.parked.next, g.parked.replayEnd
	g.mu.Unlock()
	if from >= until {
		return false, nil
	}
	var p page
	if _, err := g.s.pageStream(ctx, &p, g.parkedStream(), from); err != nil {
		return false, err
	}
	var found []*groupEvent
	next := until // if there is nothing left of the stream
	for _, l := range p.records {
		if l.Rev >= until {
			break
		}
		next = l.Rev + 1
		r, err := g.s.resolve(ctx, l)
		if err != nil {
			return false, err
		}
		found = append(found, &groupEvent{record: r, replay: true, number: l.Rev})
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, f := range found {
		f.number = g.parked.unsettled.add(f.number)
		if f.record == nil { // what was parked is gone
			g.parked.unsettled.settle(f.number)
			continue
		}
		g.requeue(f)
	}
	g.parked.next = next
	g.parked.unsettled.bound = max(g.parked.unsettled.bound, next)
	return true, nil
}

// passedOver is how many places a group passes over, because its filter does, before it notes that in a checkpoint.
const maxSkipped = 10_000

type checkpoint struct {
	Settled uint64 `json:"settled"` // everything below
}

func (g *group) loadCheckpoint(ctx context.Context) (uint64, error) {
	for r, err := range g.s.log.Read(ctx, g.checkpointStream(), events.Span{Back: true, Limit: 1}) {
		if errors.Is(err, events.ErrNotFound) {
			break
		}
		if err != nil {
			return 0, err
		}
		var c checkpoint
		if err := json.Unmarshal(r.Data, &c); err != nil {
			return 0, errors.Join(events.ErrCorrupt, err)
		}
		return c.Settled, nil
	}
	return g.cfg.GetStart(), nil
}

// keep writes how far the group has come, when that is due, or at the end.
func (g *group) saveProgress(final bool) error {
	g.mu.Lock()
	t := g.cfg.GetSettings()
	low, replayed := g.unsettled.low(), g.parked.unsettled.low()
	least, most := int(t.GetMinCheckpointCount()), int(t.GetMaxCheckpointCount())
	late := time.Since(g.checkpointedAt) >= checkpointAfter(t)
	due := final || late && g.settled >= max(least, 1) || most > 0 && g.settled >= most
	passed := late && low > g.checkpointed+maxSkipped
	write, mark := due && low > g.checkpointed && g.settled > 0 || passed, (final || late) && replayed > g.parked.savedTruncate
	g.mu.Unlock()
	if write {
		if err := g.write(g.checkpointStream(), typeCheckpoint, checkpoint{Settled: low}); err != nil {
			return err
		}
	}
	if mark {
		if err := g.write(metadataPrefix+g.parkedStream(), typeMetadata, map[string]uint64{"$tb": min(replayed, math.MaxInt64-1)}); err != nil {
			return err
		}
	}
	if write || mark {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.checkpointedAt = time.Now()
		if write {
			g.checkpointed, g.settled = low, 0
		}
		if mark {
			g.parked.savedTruncate = replayed
		}
	}
	return nil
}

// write appends what the group keeps, also while the server closes.
func (g *group) write(stream, typ string, v any) error {
	data, err := json.Marshal(v)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(g.s.shutdown), groupTimeout)
	defer cancel()
	_, err = g.s.log.Append(ctx, stream, events.Any, events.Draft{ID: newUUID(), Type: typ, JSON: true, Data: data})
	return err
}

// forget hides what is kept of the group, so that one of the same name begins anew.
func (g *group) deleteStreams(ctx context.Context) error {
	for _, stream := range []string{g.checkpointStream(), metadataPrefix + g.parkedStream(), g.parkedStream()} {
		if err := g.s.log.Delete(ctx, stream, events.Any); err != nil && !errors.Is(err, events.ErrNotFound) {
			return err
		}
	}
	return nil
}

// erase forgets a dropped group. If that fails the next group of this name does it.
func (g *group) cleanUp() {
	ctx, cancel := context.WithTimeout(g.s.shutdown, groupTimeout)
	defer cancel()
	if err := g.deleteStreams(ctx); err != nil && g.s.shutdown.Err() == nil {
		g.s.cfg.Logger.Warn("dropped group left traces", "source", sourceName(g.source), "group", g.name, "error", err)
	}
}

// byPosition is the order of events in the log.
func byPosition(a, b *groupEvent) int { return cmp.Compare(a.record.Pos, b.record.Pos) }
