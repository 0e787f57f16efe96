package host

import (
	"context"
	"fmt"
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/worker"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// maxAfterSnapshot is how many records are searched for a worker's latest snapshot. It allows for
// the last decision before a snapshot to have several facts.
const maxAfterSnapshot = worker.SnapshotInterval + 16

var workerSnapshotType = events.TypeOf(&eventv1.WorkerSnapshotTaken{})

// foldWorker is like fold, but starts at the stream's latest snapshot.
func foldWorker(ctx context.Context, log events.Log, stream string, entity actors.Entity) (uint64, error) {
	var newest []events.Record
	for r, err := range log.Read(ctx, stream, events.Span{Back: true, Limit: maxAfterSnapshot}) {
		if err != nil {
			return 0, err
		}
		if newest = append(newest, r); r.Rev > 0 && r.Type != workerSnapshotType {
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
func evolve(entity actors.Entity, r events.Record) error {
	f, err := events.Decode(r)
	if err != nil {
		return err
	}
	if err := entity.Evolve(f); err != nil {
		return fmt.Errorf("evolve %s/%d (%s): %w", r.Stream, r.Rev, r.Type, err)
	}
	return nil
}
