package cluster_test

import (
	"time"

	"github.com/shardy-network/orchestrator/actors/cluster"
)

// orphan begins to measure: the process dies or freezes while it owns open jobs.
func (w *world) startTakeoverClock(p *process) {
	for _, j := range w.log.jobs {
		if o := w.log.owners[j.shard]; j.ends == 0 && o == p.id {
			w.orphans[j.shard] = orphaned{at: w.now, from: p.node}
		}
	}
}

type orphaned struct {
	at   time.Duration
	from string
	took bool
}

// wroteFor ends the measurement at the first write of a new owner.
func (w *world) measureTakeover(r record) {
	o, ok := w.orphans[r.shard]
	switch {
	case !ok:
	case r.by.Node == o.from: // it woke up in time
		delete(w.orphans, r.shard)
	case r.kind == taken && !o.took:
		w.Owners = append(w.Owners, w.now-o.at)
		o.took = true
		w.orphans[r.shard] = o
	case r.kind != taken:
		w.Takeovers = append(w.Takeovers, w.now-o.at)
		delete(w.orphans, r.shard)
	}
}

func (w *world) byNode(node string) *process {
	for _, p := range w.procs {
		if p.node == node && p.up {
			return p
		}
	}
	return nil
}

// Owned reports shards whose owner is not the one that the hash names, or that is not there.
func (w *world) CheckShardOwners() {
	s := w.members()
	for _, m := range s.Members {
		if w.byNode(m.Node) == nil {
			w.violation("%v is a member, and dead", m.Run)
		}
	}
	owners := make([]cluster.Run, w.cfg.Shards)
	for _, r := range w.log.records {
		if r.kind == taken {
			owners[r.shard] = r.by
		}
	}
	for n, owner := range owners {
		if want, ok := s.Place(n); !ok || owner != want.Run {
			w.violation("shard %d belongs to %v, not %v", n, owner, want)
			return
		}
	}
}

// Whole reports processes that run and are no members.
func (w *world) CheckAllAreMembers() {
	s := w.members()
	for _, p := range w.procs {
		if _, ok := s.ByNode(p.node); p.up && !ok {
			w.violation("%s is no member", p.node)
		}
	}
}

func (w *world) members() (s cluster.State) {
	for _, r := range w.log.records {
		if r.kind == member {
			s = evolve(s, r.fact)
		}
	}
	return s
}

// Finished reports jobs without an end, and dead letters for want of a worker.
func (w *world) CheckJobsFinished() {
	open, dead := 0, 0
	for _, j := range w.log.jobs {
		if j.ends == 0 {
			open++
			w.trace("open: %+v, owner %v", *j, w.log.owners[j.shard])
		}
		if j.deadLettered {
			dead++
		}
	}
	if open > 0 {
		w.violation("%d of %d jobs have no end", open, len(w.log.jobs))
	}
	if dead > 0 {
		w.violation("%d of %d jobs were given up", dead, len(w.log.jobs))
	}
}

// Membership counts the facts of cluster-members so far.
func (w *world) MembershipFacts() (n int) {
	for _, c := range w.Facts {
		n += c
	}
	return n
}

// healthy reports whether a process runs, reaches the log and has no bad link.
func (w *world) healthy(id cluster.Run) bool {
	p := w.byNode(id.Node)
	if p == nil || p.id != id || p.paused || !p.reachesLog() || w.now-max(p.woke, p.logBack) < cluster.Silence {
		return false
	}
	for link := range w.cut {
		if link[0] == p.index || link[1] == p.index {
			return false
		}
	}
	return true
}

// Quiet makes every fact of cluster-members from here on a fault of the protocol.
func (w *world) ForbidMembershipFacts() { w.quiet = true }

// Count notes how many members there are now.
func (w *world) CountMembers() { w.InCut = len(w.members().Members) }

// Proc returns a process by its number.
func (w *world) Proc(i int) *process { return w.procs[i] }
