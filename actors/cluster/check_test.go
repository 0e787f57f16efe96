package cluster_test

import (
	"time"

	"github.com/shardy-network/orchestrator/actors/cluster"
)

// startTakeoverClock starts measuring the takeover time of each shard in which p has open jobs. It
// is called when p dies or freezes.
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

// measureTakeover ends the measurement for a shard at the first write of its new owner.
func (w *world) measureTakeover(r record) {
	o, ok := w.orphans[r.shard]
	switch {
	case !ok:
	case r.by.Node == o.from: // The old owner resumed before the takeover.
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

// CheckShardOwners reports dead members, and shards whose owner is not the one that Place chooses.
func (w *world) CheckShardOwners() {
	s := w.members()
	for _, m := range s.Members {
		if w.byNode(m.Node) == nil {
			w.violation("%v is dead but still a member", m.Run)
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

// CheckAllAreMembers reports running processes that are not members.
func (w *world) CheckAllAreMembers() {
	s := w.members()
	for _, p := range w.procs {
		if _, ok := s.ByNode(p.node); p.up && !ok {
			w.violation("%s is running but is not a member", p.node)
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

// CheckJobsFinished reports jobs that are still open or were dead-lettered.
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
		w.violation("%d of %d jobs are still open", open, len(w.log.jobs))
	}
	if dead > 0 {
		w.violation("%d of %d jobs were dead-lettered", dead, len(w.log.jobs))
	}
}

// MembershipFacts returns the number of membership facts so far.
func (w *world) MembershipFacts() (n int) {
	for _, c := range w.Facts {
		n += c
	}
	return n
}

// healthy reports whether a process is running, can reach the log and has no broken link.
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

// ForbidMembershipFacts makes any further membership fact a violation.
func (w *world) ForbidMembershipFacts() { w.quiet = true }

// CountMembers records the current number of members.
func (w *world) CountMembers() { w.InCut = len(w.members().Members) }

// Proc returns the process with the given index.
func (w *world) Proc(i int) *process { return w.procs[i] }
