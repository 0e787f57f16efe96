package host

import (
	"context"
	"sync/atomic"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/dispatch"
)

// counters are monotonic but for recovering.
type counters struct {
	events         atomic.Int64
	conflicts      atomic.Int64
	panics         atomic.Int64
	dispatchFailed atomic.Int64
	abandoned      atomic.Int64
	recovering     atomic.Int64
	fenced         atomic.Int64
}

// Stats is a snapshot of the host.
type Stats struct {
	Entities       int   // in memory
	Deadlines      int   // armed
	Tracked        int   // other records of unfinished work: dispatched jobs, attempts, commands between members
	Events         int64 // appended since the start
	Conflicts      int64 // appends that the log refused because the stream was not at the expected revision
	Panics         int64 // entities that failed and were restarted
	DispatchFailed int64
	Abandoned      int64 // slots given up because nobody who was connected might have them
	Ringers        int64 // jobs issued again to test workers
	RingersSkipped int64 // chosen, but nobody was there to be tested, or too many were open
	Recovering     int64 // jobs and pipelines still to be reopened
	Fenced         int64 // appends that the log refused because another process had taken the shard
	Taking         bool  // shards are being taken over
	Outages        int64 // times that a call found the log unavailable
	LogAway        bool  // work waits for the log
	Pauses         int64 // times that this process stood still for more than a second
	Dispatch       dispatch.Stats
}

// Stats counts what is in memory and under way.
func (h *Host) Stats(ctx context.Context) (Stats, error) {
	s, err := query(ctx, h, func(d *dispatcher) Stats {
		return Stats{Dispatch: d.matcher.Stats(), Tracked: len(d.jobs) + len(d.loading)}
	})
	if err != nil {
		return Stats{}, err
	}
	c := &h.counters
	s.Events, s.Conflicts, s.Panics = c.events.Load(), c.conflicts.Load(), c.panics.Load()
	s.DispatchFailed, s.Abandoned = c.dispatchFailed.Load(), c.abandoned.Load()
	s.Ringers, s.RingersSkipped, _ = h.checks.Ringers.Counts()
	s.Recovering, s.Fenced, s.LogAway = c.recovering.Load(), c.fenced.Load(), h.health.inOutage()
	if h.mode.clustered() {
		s.Tracked += h.member.outbox.Len() + h.member.inbox.Len() + h.member.tasks.Len()
		s.Taking = h.member.placer.Taking()
	}
	s.Outages, s.Pauses = h.health.count()
	for _, p := range h.parents {
		entities, armed := p.size()
		s.Entities += entities
		s.Deadlines += armed
	}
	return s, nil
}

// ShardStats is what one shard has in memory.
type ShardStats struct {
	Shard     int
	Entities  int
	Waiting   int // orders in mailboxes
	Longest   int // the fullest mailbox
	Deadlines int // armed
	Mine      bool
	Epoch     uint64 // revision of the newest ShardTaken, as far as this process wrote it
}

// Shards tells how busy each shard is, in their order.
func (h *Host) Shards() []ShardStats {
	all := make([]ShardStats, len(h.shards))
	for i, s := range h.shards {
		all[i] = s.ownership()
	}
	for _, p := range h.parents {
		p.addStats(all)
	}
	return all
}

func (s *shard) ownership() ShardStats {
	s.mu.Lock()
	defer s.mu.Unlock()
	st := ShardStats{Shard: s.index, Mine: s.owned}
	if s.owned && s.takenAt.Load() > 0 {
		st.Epoch = s.epoch - 1
	}
	return st
}

// count adds the parent's entities and deadlines to the figures of their shards.
func (p *parent) addStats(all []ShardStats) {
	p.deadlines.each(func(addr actors.Address) { all[p.host.shardOf(addr).index].Deadlines++ })
	p.mu.Lock()
	defer p.mu.Unlock()
	for addr, e := range p.children {
		st, n := &all[p.host.shardOf(addr).index], e.pending+len(e.buf)
		st.Entities++
		st.Waiting += n
		st.Longest = max(st.Longest, n)
	}
}
