package host

import (
	"fmt"
	"strconv"
	"sync/atomic"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/catalog"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A shard is a subset of the entities that one process owns at a time. The shard's stream records
// the owner.
type shard struct {
	*parent
	index int
	// epoch is the revision of this process's latest ShardTaken plus one, or 0 if it has written
	// none. It is set before any entity of the shard gets a request.
	epoch   uint64
	takenAt atomic.Uint64 // the log position of that ShardTaken; 0 if the shard has not been taken
}

// spawnShards creates the shards and their parents.
func (h *Host) spawnShards() {
	n := h.scheduler.parents
	for i := range n {
		h.parents = append(h.parents, newParent(h, i, h.cfg.Shards/n))
	}
	for i := range h.cfg.Shards {
		h.shards = append(h.shards, &shard{parent: h.parents[i%n], index: i})
	}
}

func (h *Host) shardOf(to actors.Address) *shard { return h.shards[catalog.Shard(to, len(h.shards))] }

// shardOfJob returns the index of a job's shard.
func (h *Host) shardOfJob(job string) int { return h.shardOf(actors.JobAddress(job)).index }

// shardName returns the actor name under which other members reach a shard.
func shardName(index int) string { return "shard-" + strconv.Itoa(index) }

func (s *shard) id() string { return strconv.Itoa(s.index) }

// claim takes the shard unless this process has taken it already. It runs on the parent's actor.
func (s *shard) claim() error {
	switch {
	case s.epoch > 0:
		return nil
	case s.host.health.inOutage():
		return errOutage
	}
	return s.take()
}

// take appends ShardTaken to record that this process owns the shard from now on. The revision of
// that fact, plus one, is the epoch.
func (s *shard) take() error {
	h := s.host
	addr := actors.Address{Room: actors.ShardType, ID: s.id()}
	kind, ok := h.cfg.Rooms(addr.Room)
	if !ok {
		return fmt.Errorf("%w: %q", ErrUnknownEntityType, addr.Room)
	}
	for {
		entity := kind.Open(addr.ID)
		want := events.Absent
		if rev, err := fold(h.ctx, h.cfg.Log, addr.Stream(), entity, nil); err == nil {
			want = events.At(rev)
		} else if !isNotFound(err) {
			return err
		}
		cmd := &eventv1.Command{
			AtUs: h.wallUs(),
			Kind: &eventv1.Command_TakeShard{TakeShard: &eventv1.TakeShard{Node: h.cfg.Node}},
		}
		rules := h.Rules()
		d, err := entity.Decide(rules, cmd)
		if err != nil {
			return err
		}
		drafts, err := events.Encode(events.Origin{
			ID:      randomCommandID(),
			Command: cmd,
			Node:    h.cfg.Node,
			Rules:   rules,
		}, d.Facts)
		if err != nil {
			return err
		}
		at, err := h.commits.takeShard(addr.Stream(), want, drafts)
		if isConflict(err) {
			continue
		}
		if err != nil {
			return err
		}
		s.host.advanceHead(at.Pos)
		s.epoch = at.Rev + 1
		s.takenAt.Store(uint64(at.Pos))
		return nil
	}
}
