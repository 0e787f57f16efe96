package host

import (
	"context"
	"errors"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/host/internal/hosterr"
	"github.com/shardy-network/orchestrator/events"
)

// ErrFenced is returned when the log refuses an append because another process has taken the
// entity's shard.
var ErrFenced = hosterr.ErrFenced

// fencedLog returns the log through which the shard's entities write if Config.Fence is set. Each
// append is conditional on the shard's own stream being unchanged since this process took the
// shard. A process that was paused and replaced therefore cannot write any further decision when it
// resumes.
func (s *shard) fencedLog() events.Ahead {
	h := s.host
	return synchronousLog(func(ctx context.Context, stream string, want events.Expect, drafts ...events.Draft) (events.Appended, error) {
		stillOwner := s.stillOwner()
		at, err := h.cfg.Fence.AppendAll(ctx, stillOwner, events.Batch{Stream: stream, Want: want, Events: drafts})
		if err == nil {
			return at[1], nil
		}
		if conflict, ok := errors.AsType[*events.Conflict](err); !ok || conflict.Stream != stillOwner.Stream {
			return events.Appended{}, err
		}
		if h.mode.clustered() {
			h.member.fenced(s)
		} else {
			h.markFenced()
		}
		return events.Appended{}, ErrFenced
	})
}

// stillOwner returns the condition that no other ownership of the shard has followed the current one.
func (s *shard) stillOwner() events.Batch {
	return events.Batch{Stream: actors.Address{Room: actors.ShardType, ID: s.id()}.Stream(), Want: events.At(s.epoch - 1)}
}

func (h *Host) markFenced() { h.fenceOnce.Do(func() { close(h.fenced) }) }

// Fenced returns a channel that is closed when the log has refused an append because another
// process has taken over. It is never closed for a cluster member, which hands over the affected
// shard instead.
func (h *Host) Fenced() <-chan struct{} { return h.fenced }
