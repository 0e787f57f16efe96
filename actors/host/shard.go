package host

import (
	"fmt"
	"runtime"
	"strconv"
	"sync/atomic"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/x/catalog"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A shard is a subset of the entities that one process owns at a time. The shard's stream records
// the owner.
type shard struct {
	*parent
	index int
	log   events.Ahead // the log that the shard's entities append to
	// epoch is the revision of this process's latest ShardTaken plus one, or 0 if it has written
	// none. It is set before any entity of the shard gets a request.
	epoch   uint64
	takenAt atomic.Uint64 // the log position of that ShardTaken; 0 if the shard has not been taken
}

// spawnShards creates the shards and their parents. Normally each shard has its own parent, so that
// it can move, or wait for the log, independently. Neither happens in append-ahead mode. There the
// shards share one parent per CPU, so that the parents' maps and free actors stay in the CPU cache.
func (h *Host) spawnShards() {
	n := h.cfg.Shards
	if !h.mode.waitsForSync() {
		n = min(n, runtime.GOMAXPROCS(0))
	}
	for i := range n {
		h.parents = append(h.parents, newParent(h, i, h.cfg.Shards/n))
	}
	for i := range h.cfg.Shards {
		s := &shard{parent: h.parents[i%n], index: i, log: h.log}
		if h.mode.fenced() {
			s.log = s.fencedLog()
		}
		h.shards = append(h.shards, s)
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
		drafts, err := events.Encode(events.Origin{ID: randomCommandID(), Command: cmd, Node: h.cfg.Node, Rules: rules}, d.Facts)
		if err != nil {
			return err
		}
		// In append-ahead mode this does not wait for the sync, which would stall the parent's other shards. Every fact
		// that depends on this one has a later position, so it cannot become durable earlier.
		at, err := h.log.AppendAhead(h.ctx, addr.Stream(), want, func(error) {}, drafts...)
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
