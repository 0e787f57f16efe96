package deleter

import (
	"cmp"
	"context"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/deletion"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Last returns the number of the latest deletion, or 0 if there is none.
func (d *Deleter) Last(ctx context.Context) (uint64, error) {
	number, _, _ := d.gate.snapshot()
	return searchDeletions(ctx, d.gate.log, number-1, func(number uint64) (bool, error) {
		first, err := d.stream(deletion.Address(number)).FirstFact(ctx)
		return first.Fact != nil, err
	})
}

// Get returns the request, the phase and the outcome of a deletion, and its member while it runs.
// The phase is Absent if there is no such deletion, or if it was dropped. If it is Finished, this process has learnt of
// all its effects. The outcome is incomplete until a retry has succeeded.
func (d *Deleter) Get(ctx context.Context, id string) (deletion.State, error) {
	s := deletion.State{ID: id}
	stream := d.stream(actors.Address{Room: actors.DeletionType, ID: id})
	first, err := stream.FirstFact(ctx)
	if first.Fact == nil {
		return s, err
	}
	if s, err = deletion.Evolve(s, first.Fact); err != nil {
		return s, err
	}
	if number, _, _ := d.gate.snapshot(); s.Request.GetNumber() >= number {
		if err := d.gate.catchUp(ctx); err != nil {
			return s, err
		}
	}
	switch number, current, _ := d.gate.snapshot(); {
	case s.Request.GetNumber() == number:
		return current, nil
	case s.Request.GetNumber() > number:
		return s, nil
	}
	last, err := stream.LastFact(ctx)
	if last.Fact == nil {
		return deletion.State{ID: id}, err
	}
	outcome, ok := last.Fact.(*eventv1.DeletionFinished)
	if !ok {
		return s, fmt.Errorf("%w: deletion %s does not end with its outcome", events.ErrMalformed, id)
	}
	if outcome.Incomplete {
		postponed, err := d.cfg.Holdings.Postponed(ctx)
		if err != nil {
			return s, err
		}
		outcome = proto.CloneOf(outcome)
		_, outcome.Incomplete = postponed[deletion.Address(cmp.Or(s.Request.Retries, s.Request.Number)).Stream()]
	}
	return deletion.Evolve(s, outcome)
}

// stream returns the stream of an entity, which need not exist.
func (d *Deleter) stream(of actors.Address) logread.Stream {
	return logread.Optional(d.gate.log, of.Stream())
}

// droppedDeletions returns the number up to which the deletions were dropped from the log.
func droppedDeletions(ctx context.Context, log logread.StreamReader) (uint64, error) {
	base, err := logread.Horizon(ctx, log)
	return base.GetDroppedDeletions(), err
}

// searchDeletions is like search, but takes holds to be true for the dropped deletions, for which it must be false.
func searchDeletions(
	ctx context.Context, log logread.StreamReader, known uint64, holds func(number uint64) (bool, error),
) (uint64, error) {
	for {
		found, err := search(known, holds)
		if err != nil {
			return 0, err
		}
		// The next deletion may be missing because it was dropped, also during the search.
		known, err = droppedDeletions(ctx, log)
		if err != nil || known <= found {
			return found, err
		}
	}
}

// search returns the greatest number for which holds is true. It must be true up to some number
// that is at least known, and false for all others.
func search(known uint64, holds func(number uint64) (bool, error)) (uint64, error) {
	for step, bounded := uint64(1), false; step > 0; {
		ok, err := holds(known + step)
		if err != nil {
			return 0, err
		}
		if ok {
			known += step
		}
		bounded = bounded || !ok
		if bounded {
			step /= 2
		} else {
			step *= 2
		}
	}
	return known, nil
}

// Running reports whether a deletion has been requested and has not finished, as far as this process has read the log.
// A postponed deletion counts at the member that retries it.
func (d *Deleter) Running() bool { return d.Working() || d.postponed.Load() }

// Working is like Running, but ignores a postponed deletion between its retries.
func (d *Deleter) Working() bool {
	_, s, _ := d.gate.snapshot()
	return s.Phase != deletion.Absent
}

// Leads reports whether new deletions fall to this member, which then needs Config.Holdings to be current.
func (d *Deleter) Leads() bool { return d.leads() }
