package host

import (
	"context"
	"fmt"
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/catalog"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
)

// fold reads a stream into an entity and returns the last revision. If each is not nil, it is
// called with every record before the record is applied.
func fold(
	ctx context.Context, log events.Log, stream string, entity actors.Entity, each func(events.Record),
) (uint64, error) {
	var rev uint64
	err := logread.Required(log, stream).CatchUp(ctx, 0, func(e logread.Entry) error {
		if each != nil {
			each(e.Record)
		}
		rev = e.Rev
		return evolve(entity, e)
	})
	return rev, err
}

// foldFromSnapshot is like fold, but starts at the stream's latest snapshot if the entity type has them.
func foldFromSnapshot(ctx context.Context, log events.Log, addr actors.Address, entity actors.Entity) (uint64, error) {
	stream := addr.Stream()
	snapshot := catalog.Entity(addr.Room).Snapshot
	if snapshot == nil {
		return fold(ctx, log, stream, entity, nil)
	}
	snapshotType := events.TypeOf(snapshot.Fact)
	var newest []logread.Entry
	for r, err := range logread.Required(log, stream).Facts(ctx, events.Span{Back: true, Limit: snapshot.Within}) {
		if err != nil {
			return 0, err
		}
		newest = append(newest, r)
		if r.Rev > 0 && r.Type != snapshotType {
			continue
		}
		for _, r := range slices.Backward(newest) {
			if err := evolve(entity, r); err != nil {
				return 0, err
			}
		}
		return newest[0].Rev, nil
	}
	return fold(ctx, log, stream, entity, nil) // The stream was written under rules without snapshots.
}

// evolve applies the fact in a record to an entity.
func evolve(entity actors.Entity, r logread.Entry) error {
	if err := entity.Evolve(r.Fact); err != nil {
		return fmt.Errorf("evolve %s/%d (%s): %w", r.Stream, r.Rev, r.Type, err)
	}
	return nil
}
