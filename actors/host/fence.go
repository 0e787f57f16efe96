package host

import (
	"context"
	"errors"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
)

// ErrFenced refuses to write for a shard that another process has taken since.
var ErrFenced = errors.New("another process has taken over this work")

// write appends an entity's events. Where others reach the log too, and it can hold one append to the state of another
// stream, the log refuses what this process writes after another one took the shard: a frozen process that wakes up
// cannot decide anything more.
func (s *shard) write(
	ctx context.Context, stream string, want events.Expect, drafts []events.Draft, later *postCommit,
) (events.Appended, error) {
	h := s.host
	if later != nil {
		return h.ahead.AppendAhead(ctx, stream, want, later.synced, drafts...)
	}
	if h.cfg.Fence == nil {
		return h.cfg.Log.Append(ctx, stream, want, drafts...)
	}
	own := events.Batch{Stream: actors.Address{Room: actors.ShardType, ID: s.id()}.Stream(), Want: events.At(s.epoch - 1)}
	at, err := h.cfg.Fence.AppendAll(ctx, own, events.Batch{Stream: stream, Want: want, Events: drafts})
	if err == nil {
		return at[1], nil
	}
	if conflict, ok := errors.AsType[*events.Conflict](err); ok && conflict.Stream == own.Stream {
		if h.cfg.Cluster == nil {
			h.markFenced()
		} else {
			s.handleFenced()
		}
		return events.Appended{}, ErrFenced
	}
	return events.Appended{}, err
}

func (h *Host) markFenced() { h.fenceOnce.Do(func() { close(h.fenced) }) }

// Fenced is closed when the log has refused an append because another process has taken over.
func (h *Host) Fenced() <-chan struct{} { return h.fenced }
