package horizon

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/deletion"
	"github.com/shardy-network/orchestrator/actors/job"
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

// fact returns a fact that lists the selection.
func (s *selection) fact() *eventv1.HorizonMoved {
	moved := new(eventv1.HorizonMoved)
	for _, u := range s.units {
		switch {
		case u.isTruncation():
			moved.Truncations = append(moved.Truncations, &eventv1.Truncation{Stream: u.at.Stream(), First: u.cuts[0].Keep})
		case u.at.Room == actors.JobType:
			moved.Jobs = append(moved.Jobs, u.at.ID)
		default:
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
	for _, id := range moved.Jobs {
		u, _, err := readJob(ctx, h.log, id)
		if err := add(u, err); err != nil {
			return nil, err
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

// readWhole returns the unit of a stream, which has no positions if the stream does not exist. each may be nil.
func readWhole(ctx context.Context, log Log, at actors.Address, each func(events.Fact) error) (*unit, error) {
	u := &unit{at: at}
	return u, u.addStream(ctx, log, at.Stream(), each)
}

// readJob returns the unit of a job, and its state.
func readJob(ctx context.Context, log Log, id string) (*unit, job.State, error) {
	state := job.EntityType.Zero(id)
	var reusedBy []string
	u, err := readWhole(ctx, log, actors.JobAddress(id), func(fact events.Fact) (err error) {
		if reused, ok := fact.(*eventv1.VerdictReused); ok {
			reusedBy = append(reusedBy, reused.Pipeline)
		}
		state, err = job.Evolve(state, fact)
		return err
	})
	u.pipeline = state.Spec.GetPipeline()
	u.reusedBy = reusedBy
	slots := state.First + uint32(len(state.Slots))
	for slot := uint32(0); slot < slots && err == nil; slot++ {
		err = u.addStream(ctx, log, actors.SlotAddress(id, slot).Stream(), nil)
	}
	return u, state, err
}

// usingTypes are the types of the facts that use content.
var usingTypes = deletion.UsingTypes()

// addStream adds a whole stream to the unit, and passes its facts to each, unless that is nil.
func (u *unit) addStream(ctx context.Context, log Log, stream string, each func(events.Fact) error) error {
	var next uint64
	for r, err := range logread.Optional(log, stream).Records(ctx, events.Span{}) {
		if err != nil {
			return err
		}
		u.addPosition(r.Pos)
		next = r.Rev + 1
		if each == nil && !slices.Contains(usingTypes, r.Type) {
			continue
		}
		fact, err := events.Decode(r)
		if err == nil && each != nil {
			err = each(fact)
		}
		if err != nil {
			return fmt.Errorf("%s revision %d: %w", stream, r.Rev, err)
		}
		u.addBlobs(stream, fact)
	}
	if next > 0 {
		u.cuts = append(u.cuts, events.Cut{Stream: stream, Keep: next, Whole: true})
	}
	return nil
}

func (u *unit) addPosition(pos events.Position) {
	u.positions = append(u.positions, pos)
	u.last = max(u.last, pos)
}

// addBlobs adds the content that a fact uses. A manifest stands for its chunks, because it is erased after them.
func (u *unit) addBlobs(stream string, fact events.Fact) {
	used, manifest := deletion.Uses(stream, fact)
	if manifest != nil {
		used = append(used, manifest)
	}
	for _, ref := range used {
		sum := [32]byte(ref.Sha256)
		// The results of a job are mostly equal, and follow each other.
		if n := len(u.blobs); n == 0 || u.blobs[n-1] != sum {
			u.blobs = append(u.blobs, sum)
		}
	}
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
