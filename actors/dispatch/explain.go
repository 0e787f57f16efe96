package dispatch

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/events/phrase"
)

// Stats summarises the state of a Matcher.
type Stats struct {
	Workers      int // connected workers
	Draining     int
	Idle         int // connected, non-draining workers with free credits
	FreeCredits  int // total over the idle workers
	Jobs         int // jobs that the matcher tracks
	WaitingJobs  int
	WaitingSlots int
	InFlight     int    // slots held by connected workers, or by workers that may reconnect after a restart
	Placed       uint64 // placements so far
	Tiers        []TierStats
	// VoteMemoryBytes is the most memory that connected workers of two networks claim.
	VoteMemoryBytes uint64
	// LacksLargeContent is set if the workers that cannot transfer large content suffice for a vote, and the others do not.
	LacksLargeContent bool
	// TaskTarget is a run time for which most workers stay, and TaskTargetFuel is the work of the median core in that
	// time. Both are 0 if few workers leave.
	TaskTarget     time.Duration
	TaskTargetFuel uint64
}

// TierStats summarises the available workers of one tier: those that are connected, are not
// draining and have credits.
type TierStats struct {
	Tier        uint32
	Workers     int
	Idle        int
	FreeCredits int
	MFlops      uint64 // total measured speed, in MFLOPS
	MemoryBytes uint64 // largest memory requirement that one of them can meet, once it has proven its claim
	ChunkBytes  uint64 // largest input that one of them accepts
}

// Stats returns the current statistics. It visits every worker, so it should not be called for each
// job.
func (m *Matcher) Stats() Stats {
	s := Stats{
		Workers: m.roster.connected, Draining: m.roster.draining, Jobs: len(m.jobs),
		WaitingSlots: m.backlog.waiting, InFlight: m.roster.inflight, Placed: m.placed,
	}
	s.VoteMemoryBytes = m.voteMemory()
	s.LacksLargeContent = m.lacksLargeContent()
	s.TaskTarget = m.stays.taskTarget()
	s.TaskTargetFuel = uint64(s.TaskTarget.Milliseconds()) * m.fleet.medianSpeed
	for _, q := range m.index.order {
		s.WaitingJobs += q.jobs
	}
	tiers := make(map[uint8]*TierStats)
	for _, p := range m.index.buckets {
		t := tiers[p.cap.tier]
		if t == nil {
			t = &TierStats{Tier: uint32(p.cap.tier)}
			tiers[p.cap.tier] = t
		}
		t.ChunkBytes = max(t.ChunkBytes, maxSizeOf(p.cap.chunk))
		for _, c := range p.all {
			t.Workers += len(c.members)
			t.Idle += len(c.idle)
			for _, w := range c.members {
				t.FreeCredits += int(w.freeCredits())
				t.MFlops += w.mflops
				t.MemoryBytes = max(t.MemoryBytes, maxMemoryOf(w.claimedMemory))
			}
		}
	}
	for _, t := range tiers {
		s.Idle += t.Idle
		s.FreeCredits += t.FreeCredits
		s.Tiers = append(s.Tiers, *t)
	}
	slices.SortFunc(s.Tiers, func(a, b TierStats) int { return int(a.Tier) - int(b.Tier) })
	return s
}

// Explain describes, in lines of text for users, why a job is waiting and which workers hold its
// slots. It visits every worker.
//
// The CLI, including released versions, recognises lines by the phrases "waiting for ", "worker is connected" and
// " is in the hands of worker ", so these must not change.
func (m *Matcher) Explain(id string) []string {
	j := m.jobs[id]
	if j == nil || j.decided {
		return []string{"the job is not in the dispatcher's queue: it is already decided, or was never submitted"}
	}
	var lines []string
	if j.waiting > 0 {
		workers := phrase.Count(j.replicas(), "worker")
		if j.terms.pool != "" {
			workers += " in pool " + j.terms.pool
		}
		lines = append(lines, fmt.Sprintf("waiting for %d of %s: %s", j.waiting, workers, m.explainWait(j)))
		if text := m.abandonment.explain(j); text != "" {
			lines = append(lines, text)
		}
		if n := m.shares.accounts[j.terms.tenant].jobs; n > 1 {
			lines = append(lines, fmt.Sprintf("%s of the same tenant waiting", phrase.Count(n, "job")))
		}
	}
	for i := range j.slots {
		sl := &j.slots[i]
		switch sl.state {
		case slotHeld:
			if sl.absence != nil {
				lines = append(lines, fmt.Sprintf("waiting for worker %s: it has left with a save of slot %d", shortKey(sl.holder.key), sl.number))
				continue
			}
			lines = append(lines, fmt.Sprintf("slot %d is in the hands of worker %s%s",
				sl.number, shortKey(sl.holder.key), sl.heldFor(m.clock.nowUs)))
		case slotReserved:
			why := cmp.Or(m.shares.paused, m.shares.suspended[j.terms.tenant], "it has computed the previous segment")
			lines = append(lines, fmt.Sprintf("waiting for worker %s: %s", shortKey(sl.holder.key), why))
		case slotReleased:
			lines = append(lines, fmt.Sprintf("slot %d was released by worker %s", sl.number, shortKey(sl.holder.key)))
		}
	}
	if len(lines) == 0 {
		lines = append(lines, "no slot is waiting: all slots were released, and the verdict is pending")
	} else if text := m.stays.explainDepartures(m.watch.lengthMs(j.terms), j.terms.segment); text != "" {
		lines = append(lines, text)
	}
	return lines
}

// replicas returns the number of workers that hold or held a slot of the job, plus the number that
// it is waiting for.
func (j *job) replicas() int {
	used := j.history().used
	n := int(j.waiting+j.held) + j.history().reserved + len(used)
	for i := range j.slots {
		if sl := &j.slots[i]; sl.state == slotReleased && !slices.Contains(used, sl.holder) {
			n++
		}
	}
	return n
}

func (sl *slot) heldFor(nowUs int64) string {
	if sl.fromUs == 0 {
		return " since before the restart"
	}
	tenths := max(nowUs-sl.fromUs, 0) / 100_000
	return fmt.Sprintf(" for %d.%d s", tenths/10, tenths%10)
}

// obstacles counts the connected workers by the reason why they have not received a job's waiting
// slot.
type obstacles struct {
	outdated, unmeasured int

	pool, tier, referee, other, memory, chunk, shared, quarantined, draining int
	paused, late, barred, lost, unproven, unsuited, busy, idle               int

	withheld map[string]int // by the reason of Matcher.Withheld
}

// explainWait describes why a job is waiting.
func (m *Matcher) explainWait(j *job) string {
	if j.reservation != nil {
		return cmp.Or(m.shares.paused,
			fmt.Sprintf("worker %s was drawn and is busy (0 credits free)", shortKey(j.reservation.group.members[0].key)))
	}
	if j.flow.isSuspended() {
		return cmp.Or(m.shares.paused, m.shares.suspended[j.terms.tenant])
	}
	n, b := j.preferring(j.traits), j.exclusions()
	applySoft := true // whether workers that lost a slot of the job remain excluded
	idle := "idle (about to be matched)"
	if q := m.index.queues[n]; q != nil {
		applySoft = b.appliesSoft(q)
		if q.deferred || !m.index.census(q).permits(q) {
			idle = "idle (at the limit of their share)"
		}
	}
	t := obstacles{withheld: map[string]int{}}
	for _, w := range m.roster.workers {
		if w.connected {
			t.add(w, n, &b, applySoft)
		}
	}
	tiered := m.roster.connected - t.pool - t.tier
	switch {
	case n.pool != "" && t.pool == m.roster.connected:
		return fmt.Sprintf("no worker is connected that is a member of pool %s; \"shardy pool invite %[1]s\" issues an invitation", n.pool)
	case m.roster.connected == 0:
		return "no worker is connected"
	case t.pool == m.roster.connected:
		return "no worker is connected outside exclusive pools, whose members take only the jobs of their pool"
	case tiered == 0:
		return fmt.Sprintf("no tier %d worker is connected", n.tier)
	}
	onlyBarredLeft := t.barred > 0 && t.lost+t.busy+t.idle == 0
	if onlyBarredLeft {
		if text := m.roster.explainSharedIdentity(n.pool); text != "" {
			return text
		}
	}
	refereeMismatch := "reserved for the referee's checks"
	if n.referee {
		refereeMismatch = "not among the operator's referee machines"
	}
	var parts []string
	for _, reason := range slices.Sorted(maps.Keys(t.withheld)) {
		parts = append(parts, fmt.Sprintf("%d %s", t.withheld[reason], reason))
	}
	for _, p := range [...]struct {
		n    int
		text string
	}{
		{n: t.referee, text: refereeMismatch},
		{n: t.other, text: "not the worker that this check is addressed to"},
		{n: t.memory, text: j.memoryObstacle()},
		{n: t.unmeasured, text: "offering enough memory, which a benchmark has yet to confirm"},
		{n: t.chunk, text: j.contentObstacle()},
		{n: t.shared, text: "without support for shared data"},
		{n: t.outdated, text: "in need of an upgrade (their release may compute this module wrongly)"},
		{n: t.quarantined, text: "quarantined"},
		{n: t.draining, text: "draining"},
		{n: t.paused, text: "asking for no tasks (paused, on a busy machine, or objecting to the pay)"},
		{n: t.late, text: "held back after a task was late"},
		{n: t.barred, text: "excluded (same worker, owner or network as another replica)"},
		{n: t.lost, text: "excluded after losing a slot of this job"},
		{n: t.unproven, text: "not established (several workers have lost this job)"},
		{n: t.unsuited, text: "left to tasks of another length, by how long they are likely to stay"},
		{n: t.busy, text: "busy (0 credits free)"},
		{n: t.idle, text: idle},
	} {
		if p.n > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", p.n, p.text))
		}
	}
	are := "are"
	if tiered == 1 {
		are = "is"
	}
	return fmt.Sprintf("%s %s of tier %d or higher: %s",
		phrase.Count(tiered, "connected worker"), are, n.tier, strings.Join(parts, ", "))
}

func (t *obstacles) add(w *worker, n requirement, b *exclusions, applySoft bool) {
	switch {
	case !w.cap.serves(n.pool):
		t.pool++
	case w.cap.tier < n.tier:
		t.tier++
	case w.cap.referee != n.referee:
		t.referee++
	case b.only != "" && b.only != w.key:
		t.other++
	case w.claimedMemory < n.memory:
		t.memory++
	case w.cap.memory < n.memory:
		t.unmeasured++
	case w.cap.chunk < n.chunk:
		t.chunk++
	case n.shared && !w.cap.shared:
		t.shared++
	case w.cap.portableOnly && !n.portable:
		t.outdated++
	case w.draining && w.quarantined:
		t.quarantined++
	case w.draining:
		t.draining++
	case w.credits == 0 && w.withheld != "":
		t.withheld[w.withheld]++
	case w.credits == 0 && !w.cap.borrowed: // A borrowed worker has credits only while they are lent.
		t.paused++
	case b.excludes(w, false):
		t.barred++
	case applySoft && b.excludes(w, true):
		t.lost++
	case w.progress.heldBack() || w.progress.onTrial() && w.inflight > 0:
		t.late++
	case w.cap.lacks&n.traits&traitEstablished != 0:
		t.unproven++
	case w.cap.lacks&n.traits != 0:
		t.unsuited++
	case w.freeCredits() == 0:
		t.busy++
	default:
		t.idle++
	}
}

// shortKey abbreviates a worker's key to its first four bytes.
func shortKey(key string) string {
	return phrase.ShortHex([]byte(key), 4) + ".."
}
