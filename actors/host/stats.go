package host

import (
	"context"
	"sync/atomic"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/dispatch"
)

// counters holds the values for Stats. All except recovering only increase.
type counters struct {
	events         atomic.Int64
	conflicts      atomic.Int64
	panics         atomic.Int64
	dispatchFailed atomic.Int64
	abandoned      atomic.Int64
	recovering     atomic.Int64
	fenced         atomic.Int64
}

// Stats is a snapshot of the host's state and counters.
type Stats struct {
	Entities       int   // entities in memory
	Deadlines      int   // armed deadlines
	Tracked        int   // other records of unfinished work: dispatched jobs, attempts, and commands between members
	Events         int64 // events appended since the start
	Conflicts      int64 // appends that the log refused because the stream was not at the expected revision
	Panics         int64 // panics of entities, which were restarted, and of post-commit actions
	DispatchFailed int64 // assignments of a slot to a worker that were refused or failed
	Abandoned      int64 // slots that were abandoned because no connected worker was eligible
	Ringers        int64 // jobs that were issued again to test workers
	// RingersSkipped counts the jobs that were selected to be issued again to test a worker but
	// were not, because no worker was eligible or too many such jobs were open or queued.
	RingersSkipped int64
	Recovering     int64 // jobs and pipelines that have not been reopened yet
	Fenced         int64 // appends that the log refused because another process had taken the shard
	Taking         bool  // shards are being taken over
	Outages        int64 // outages of the log
	LogAway        bool  // the log is unavailable, and work is waiting for it
	Pauses         int64 // pauses of this process of more than a second
	Dispatch       dispatch.Stats
}

// Stats returns a snapshot of the host's state and counters.
func (h *Host) Stats(ctx context.Context) (Stats, error) {
	s, err := query(ctx, h, func(d *dispatcher) Stats {
		return Stats{Dispatch: d.matcher.Stats(), Tracked: len(d.jobs) + len(d.loading)}
	})
	if err != nil {
		return Stats{}, err
	}
	c := &h.counters
	s.Events = c.events.Load()
	s.Conflicts = c.conflicts.Load()
	s.Panics = c.panics.Load()
	s.DispatchFailed, s.Abandoned = c.dispatchFailed.Load(), c.abandoned.Load()
	s.Ringers, s.RingersSkipped, _ = h.checks.Ringers.Counts()
	s.Recovering = c.recovering.Load()
	s.Fenced = c.fenced.Load()
	s.LogAway = h.health.inOutage()
	if h.clustered() {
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

// ShardStats describes the in-memory state of one shard.
type ShardStats struct {
	Shard     int
	Entities  int
	Waiting   int    // requests in all mailboxes
	Longest   int    // requests in the fullest mailbox
	Deadlines int    // armed deadlines
	Mine      bool   // this process owns the shard
	Epoch     uint64 // the revision of this process's latest ShardTaken; 0 unless it owns the shard and has written one
}

// Shards returns the statistics of all shards, by index.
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

// addStats adds the parent's entities and deadlines to the statistics of their shards.
func (p *parent) addStats(all []ShardStats) {
	p.deadlines.each(func(addr actors.Address) { all[p.host.shardOf(addr).index].Deadlines++ })
	p.mu.Lock()
	defer p.mu.Unlock()
	for addr, e := range p.children {
		st := &all[p.host.shardOf(addr).index]
		n := e.pending + len(e.buf)
		st.Entities++
		st.Waiting += n
		st.Longest = max(st.Longest, n)
	}
}
