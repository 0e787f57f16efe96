package host

import (
	"context"
	"errors"
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/host/internal/hosterr"
	"github.com/shardy-network/orchestrator/events"
)

// ErrFenced is returned when the log refuses an append because another process has taken the
// entity's shard.
var ErrFenced = hosterr.ErrFenced

// A syncCommitter returns from an append when the facts are durable. It serves the modes synchronous, fenced, cluster
// and fenced cluster. Nothing is ever in flight between two of its calls, so there is nothing to wait for.
type syncCommitter struct{ host *Host }

func (s *syncCommitter) commit(e *entityActor, c pendingCommit) (sent bool, err error) {
	_, err = s.appendAndAdopt(e, c)
	return true, err
}

func (s *syncCommitter) appendAndAdopt(e *entityActor, c pendingCommit) (events.Position, error) {
	at, err := s.append(e, c.req.shard, c.drafts)
	if err != nil {
		return 0, err
	}
	c.post.synced(nil)
	e.written(c, at)
	return at.Pos, nil
}

// append writes drafts to the entity's stream at the expected revision.
func (s *syncCommitter) append(e *entityActor, owner *shard, drafts []events.Draft) (events.Appended, error) {
	e.mayBlock()
	ctx, cancel := s.host.appendContext()
	defer cancel()
	drafts = cloneDrafts(drafts)
	if s.host.cfg.Fence == nil {
		return s.host.cfg.Log.Append(ctx, e.stream, e.expect, drafts...)
	}
	return s.appendFenced(ctx, owner, events.Batch{Stream: e.stream, Want: e.expect, Events: drafts})
}

// appendFenced makes an append conditional on the shard's own stream being unchanged since this process took the
// shard. A process that was paused and replaced therefore cannot write any further decision when it resumes.
func (s *syncCommitter) appendFenced(ctx context.Context, owner *shard, batch events.Batch) (events.Appended, error) {
	h := s.host
	stillOwner := owner.stillOwner()
	at, err := h.cfg.Fence.AppendAll(ctx, stillOwner, batch)
	if err == nil {
		return at[1], nil
	}
	if conflict, ok := errors.AsType[*events.Conflict](err); !ok || conflict.Stream != stillOwner.Stream {
		return events.Appended{}, err
	}
	if h.clustered() {
		h.member.fenced(owner)
	} else {
		h.fenceOnce.Do(func() { close(h.fenced) })
	}
	return events.Appended{}, ErrFenced
}

func (s *syncCommitter) takeShard(stream string, want events.Expect, drafts []events.Draft) (events.Appended, error) {
	return s.host.cfg.Log.Append(s.host.ctx, stream, want, drafts...)
}

func (*syncCommitter) awaitEntity(*entityActor) error     { return nil }
func (*syncCommitter) complete(post *postCommit)          { post.run() }
func (*syncCommitter) openShard(*shard)                   {}
func (*syncCommitter) afterAppendsOf(_ *parent, f func()) { f() }
func (*syncCommitter) afterAppends(f func())              { f() }
func (*syncCommitter) flush()                             {}
func (*syncCommitter) close(context.Context)              {}

// stillOwner returns the condition that no other ownership of the shard has followed the current one.
func (s *shard) stillOwner() events.Batch {
	return events.Batch{Stream: actors.Address{Room: actors.ShardType, ID: s.id()}.Stream(), Want: events.At(s.epoch - 1)}
}

// Fenced returns a channel that is closed when the log has refused an append because another
// process has taken over. It is never closed for a cluster member, which hands over the affected
// shard instead.
func (h *Host) Fenced() <-chan struct{} { return h.fenced }

// cloneDrafts returns a deep copy. An entity reuses its drafts, whereas Append may keep them: a remote
// log can still be sending them after the call has timed out.
func cloneDrafts(drafts []events.Draft) []events.Draft {
	size := 0
	for _, d := range drafts {
		size += len(d.Data) + len(d.Meta)
	}
	buf := make([]byte, 0, size)
	clone := func(b []byte) []byte {
		buf = append(buf, b...)
		return slices.Clip(buf[len(buf)-len(b):])
	}
	clones := slices.Clone(drafts)
	for i, d := range drafts {
		clones[i].Data, clones[i].Meta = clone(d.Data), clone(d.Meta)
	}
	return clones
}
