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
	"github.com/shardy-network/orchestrator/events/logread"
)

// parkedState tracks the events that a group has parked, that is, set aside until a client requests
// a replay. They are stored as link events in a separate stream. The links below that stream's $tb
// ("truncate before") have been replayed and need no further delivery.
type parkedState struct {
	next          uint64 // the revision of the first link that has not been replayed
	end           uint64 // the revision after the last link
	replayEnd     uint64 // the links below this revision are due for replay
	unsettled     outstanding
	savedTruncate uint64 // the value of $tb stored in the log
}

const maxReason = 512 // the maximum length in bytes of the stored reason for parking an event

func (g *group) parkedStream() string {
	return groupStreams + groupKey(sourceName(g.source), g.name) + "-parked"
}

func (g *group) checkpointStream() string {
	return groupStreams + groupKey(sourceName(g.source), g.name) + "-checkpoint"
}

func isGroupStream(stream string) bool { return strings.HasPrefix(stream, groupStreams) }

func (p *parkedState) load(ctx context.Context, s *Server, stream string) error {
	last, ok, err := s.streams.lastRevision(ctx, stream)
	if err != nil {
		return err
	}
	if ok {
		p.end = last + 1
		first, found, err := logread.Required(s.log, stream).First(ctx)
		if err != nil {
			return err
		}
		if found {
			p.next = first.Rev
		}
		w, err := s.streams.visibleRange(ctx, stream)
		if err != nil {
			return err
		}
		p.next = min(max(p.next, w.first), p.end)
	}
	p.savedTruncate = p.next
	p.unsettled.bound = p.next
	p.replayEnd = p.next
	return nil
}

func (p *parkedState) dirty() bool { return p.unsettled.low() > p.savedTruncate }

// replay schedules the redelivery of the parked events whose links have revisions below limit.
func (g *group) replay(limit uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.parked.replayEnd = max(g.parked.replayEnd, min(limit, g.parked.end))
	g.wake()
}

// parkedMetadata is the metadata of the link to a parked event.
type parkedMetadata struct {
	Reason string    `json:"reason"`
	Added  time.Time `json:"added"`
}

// parkAll writes a link to the group's stream of parked events for each event in g.toPark. Those
// that it cannot write stay queued for the next call.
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
	meta, err := json.Marshal(parkedMetadata{
		Reason: strings.ToValidUTF8(o.reason[:min(len(o.reason), maxReason)], "?"),
		Added:  time.Now().UTC(),
	})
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
	if g.parked.end == 0 && got.Rev > 0 || g.parked.next > got.Rev { // The stream has been deleted and recreated.
		g.parked.next = got.Rev
		g.parked.replayEnd = got.Rev
	}
	g.parked.end = got.Rev + 1
	g.settle(o.f)
	return nil
}

// unpark queues the next page of parked events that are due for replay.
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
	next := until // If the stream has no links left to replay, the replay is complete.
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
		if f.record == nil { // The parked event no longer exists.
			g.parked.unsettled.settle(f.number)
			continue
		}
		g.requeue(f)
	}
	g.parked.next = next
	g.parked.unsettled.bound = max(g.parked.unsettled.bound, next)
	return true, nil
}

// maxSkipped is the number of positions that a group's filter may skip before the group writes a
// checkpoint, even though it has settled no events.
const maxSkipped = 10_000

type checkpoint struct {
	Settled uint64 `json:"settled"` // all lower revisions or positions are settled
}

func (g *group) loadCheckpoint(ctx context.Context) (uint64, error) {
	r, found, err := logread.Optional(g.s.log, g.checkpointStream()).Last(ctx)
	if err != nil {
		return 0, err
	}
	if !found {
		return g.cfg.GetStart(), nil
	}
	var c checkpoint
	if err := json.Unmarshal(r.Data, &c); err != nil {
		return 0, errors.Join(events.ErrCorrupt, err)
	}
	return c.Settled, nil
}

// saveProgress writes the group's checkpoint if it is due. It likewise records, as the $tb
// ("truncate before") of the stream of parked events, how far they have been replayed. If final is
// set, it does not wait for the checkpoint interval or the minimum count.
func (g *group) saveProgress(final bool) error {
	g.mu.Lock()
	t := g.cfg.GetSettings()
	low := g.unsettled.low()
	replayed := g.parked.unsettled.low()
	least := int(t.GetMinCheckpointCount())
	most := int(t.GetMaxCheckpointCount())
	late := time.Since(g.checkpointedAt) >= checkpointAfter(t)
	due := final || late && g.settled >= max(least, 1) || most > 0 && g.settled >= most
	passed := late && low > g.checkpointed+maxSkipped
	write := due && low > g.checkpointed && g.settled > 0 || passed
	mark := (final || late) && replayed > g.parked.savedTruncate
	g.mu.Unlock()
	if write {
		if err := g.write(g.checkpointStream(), typeCheckpoint, checkpoint{Settled: low}); err != nil {
			return err
		}
	}
	if mark {
		if err := g.write(metadataPrefix+g.parkedStream(), typeMetadata, map[string]uint64{
			"$tb": min(replayed, math.MaxInt64-1),
		}); err != nil {
			return err
		}
	}
	if write || mark {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.checkpointedAt = time.Now()
		if write {
			g.checkpointed = low
			g.settled = 0
		}
		if mark {
			g.parked.savedTruncate = replayed
		}
	}
	return nil
}

// write appends v as JSON to one of the group's streams. It also works while the server is closing.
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

// deleteStreams deletes the group's saved state, so that a new group with the same name starts
// afresh.
func (g *group) deleteStreams(ctx context.Context) error {
	for _, stream := range []string{g.checkpointStream(), metadataPrefix + g.parkedStream(), g.parkedStream()} {
		if err := g.s.log.Delete(ctx, stream, events.Any); err != nil && !errors.Is(err, events.ErrNotFound) {
			return err
		}
	}
	return nil
}

// cleanUp deletes the saved state of a dropped group. If that fails, creating the next group with
// this name deletes it.
func (g *group) cleanUp() {
	ctx, cancel := context.WithTimeout(g.s.shutdown, groupTimeout)
	defer cancel()
	if err := g.deleteStreams(ctx); err != nil && g.s.shutdown.Err() == nil {
		g.s.cfg.Logger.Warn("failed to delete the streams of a removed persistent subscription",
			"source", sourceName(g.source), "group", g.name, "error", err)
	}
}

// byPosition orders events by their position in the log.
func byPosition(a, b *groupEvent) int { return cmp.Compare(a.record.Pos, b.record.Pos) }
