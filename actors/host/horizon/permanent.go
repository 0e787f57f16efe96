package horizon

import (
	"context"
	"fmt"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/assignment"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A permanentLog may be one whose drops have the limits of EventStoreDB: a stream that is dropped as a whole cannot begin
// again, and an append that races with the drop does not make it fail. Only streams to which nothing can be appended
// any more are dropped from such a log.
type permanentLog interface {
	DropsPermanently() bool
	// FinishDrop completes a drop that was interrupted.
	FinishDrop(ctx context.Context) error
}

// IsPermanent reports whether the streams that are dropped from a log cannot begin again.
func IsPermanent(log events.Log) bool {
	p, ok := log.(permanentLog)
	return ok && p.DropsPermanently()
}

// Finish completes a drop that was interrupted, if the log makes its drops in several steps.
func Finish(ctx context.Context, log events.Log) error {
	if p, ok := log.(permanentLog); ok {
		return p.FinishDrop(ctx)
	}
	return nil
}

// CheckPermanent returns an error that matches events.ErrUnsupported if a drop removes a stream that may begin again.
func CheckPermanent(moved *eventv1.HorizonMoved) error {
	for _, stream := range moved.GetStreams() {
		if !endsForGood(addressOf(stream).Room) {
			return fmt.Errorf("%w: the drop of %s, whose name may be needed again", events.ErrUnsupported, stream)
		}
	}
	return nil
}

// endsForGood reports whether the streams of an entity type may be dropped permanently. The same content can be uploaded
// again, and a visitor can return. A pipeline accepts no fact after its deletion.
func endsForGood(entityType string) bool {
	return entityType == actors.JobType || entityType == actors.PipelineType || entityType == actors.DeletionType
}

// watchSlot returns the function that follows the facts of a slot, or nil if the log makes that unnecessary.
func (j *jobUnit) watchSlot(log Log, slot actors.Address) func(events.Fact) error {
	if !IsPermanent(log) {
		return nil
	}
	state := assignment.EntityType.Zero(slot.ID)
	open := false
	return func(fact events.Fact) (err error) {
		if open {
			j.openSlots--
		}
		state, err = assignment.Evolve(state, fact)
		open = !assignment.Done(state)
		if open {
			j.openSlots++
		}
		return err
	}
}

// mayGrow reports whether a command can still append to the streams of a deleted job. A slot that has not ended can
// be cancelled or time out. A dead letter that was deleted before version 8 of the rules can be discarded.
func (j *jobUnit) mayGrow() bool { return j.state.Phase == job.DeadLettered || j.openSlots > 0 }
