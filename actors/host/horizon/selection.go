package horizon

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A unit is what is dropped together: a job with its slots, another stream, or the beginning of a stream.
type unit struct {
	at        actors.Address
	cuts      []events.Cut
	positions []events.Position
	last      events.Position // the largest of the positions
	blobs     [][32]byte      // the content that the events use
	pipeline  string          // of a job
	reusedBy  []string        // the pipeline of each reuse of a job's verdict
}

func (u *unit) isTruncation() bool { return !u.cuts[0].Whole }

// A selection is the units of one drop.
type selection struct{ units []*unit }

func (s *selection) isEmpty() bool { return len(s.units) == 0 }

func (s *selection) count(entityType string) (n uint64) {
	for _, u := range s.units {
		if u.at.Room == entityType {
			n++
		}
	}
	return n
}

func (s *selection) cuts() (all []events.Cut) {
	for _, u := range s.units {
		all = append(all, u.cuts...)
	}
	return all
}

// positions returns the positions of all records, in ascending order.
func (s *selection) positions() (all []events.Position) {
	for _, u := range s.units {
		all = append(all, u.positions...)
	}
	slices.Sort(all)
	return all
}

func (s *selection) jobIDs() (ids []string) {
	for _, u := range s.units {
		if u.at.Room == actors.JobType {
			ids = append(ids, u.at.ID)
		}
	}
	return ids
}

// fact returns a fact that lists the selection.
func (s *selection) fact() *eventv1.HorizonMoved {
	moved := &eventv1.HorizonMoved{Jobs: s.jobIDs()}
	for _, u := range s.units {
		switch {
		case u.isTruncation():
			moved.Truncations = append(moved.Truncations, &eventv1.Truncation{Stream: u.at.Stream(), First: u.cuts[0].Keep})
		case u.at.Room != actors.JobType:
			moved.Streams = append(moved.Streams, u.at.Stream())
		}
	}
	return moved
}

// resolve is the inverse of selection.fact.
func (h *Horizon) resolve(ctx context.Context, moved *eventv1.HorizonMoved) (*selection, error) {
	var chosen selection
	add := func(u *unit, err error) error {
		if err == nil && len(u.positions) == 0 {
			err = fmt.Errorf("%w: the horizon drops events of %s, which has none", events.ErrCorrupt, u.at.Stream())
		}
		chosen.units = append(chosen.units, u)
		return err
	}
	for ids := range slices.Chunk(moved.Jobs, jobsPerRead) {
		jobs, err := readJobs(ctx, h.log, ids)
		if err != nil {
			return nil, err
		}
		for _, id := range ids {
			if err := add(jobs[id].unit, nil); err != nil {
				return nil, err
			}
		}
	}
	for _, stream := range moved.Streams {
		if err := add(readWhole(ctx, h.log, addressOf(stream), nil)); err != nil {
			return nil, err
		}
	}
	for _, t := range moved.Truncations {
		u := newTruncation(t.Stream)
		if err := add(u, u.extendTruncation(ctx, h.log, t.First)); err != nil {
			return nil, err
		}
	}
	return &chosen, nil
}

func addressOf(stream string) actors.Address {
	entityType, id, _ := strings.Cut(stream, "-")
	return actors.Address{Room: entityType, ID: id}
}

// extendTruncation makes a unit that truncates its stream cover all revisions before first.
func (u *unit) extendTruncation(ctx context.Context, log Log, first uint64) error {
	cut := &u.cuts[0]
	for r, err := range logread.Optional(log, cut.Stream).Records(ctx, events.Span{From: cut.Keep}) {
		if err != nil || r.Rev >= first {
			return err
		}
		u.addPosition(r.Pos)
		cut.Keep = r.Rev + 1
	}
	return nil
}

// newTruncation returns a unit that truncates a stream, and has no records yet.
func newTruncation(stream string) *unit {
	return &unit{at: addressOf(stream), cuts: []events.Cut{{Stream: stream}}}
}
