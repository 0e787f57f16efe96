package dispatch

import (
	"encoding/binary"
	"math/bits"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/actors/verification/quorum"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A requirement is the class of workers that a job needs. A size is encoded as 0 for zero, and
// otherwise as 1 plus its binary logarithm, rounded up. For memory, see memory.go.
type requirement struct {
	tier, memory, chunk uint8
	shared, referee     bool
	foreign             bool // see SeekForeign
	started             bool // see job.started
	kernel              bool // a GPU can compute the job
	portable            bool // its module is known to be portable
	unverified          bool // the job's result is not decided by votes, so it does not matter who computes it
	pool                string
	traits              traits // see preferences.traitsFor
}

func requirementOf(j *job) requirement {
	return requirement{
		tier:       uint8(min(max(j.terms.tier, 1), 255)),
		memory:     memoryClassCeil(j.terms.memory),
		chunk:      sizeClassCeil(j.largestContent()),
		foreign:    j.foreign,
		shared:     len(j.terms.shared) > 0,
		referee:    j.terms.kind == eventv1.JobKind_JOB_KIND_CHECK && j.terms.only == "",
		pool:       j.terms.pool,
		started:    j.started(),
		kernel:     j.terms.class.Kernel,
		portable:   j.terms.class.Portable,
		unverified: j.terms.kind == eventv1.JobKind_JOB_KIND_CHECK || j.terms.kind == eventv1.JobKind_JOB_KIND_STRESS,
	}
}

// started reports whether a worker holds a slot of the job, has returned one or is awaited. Only the first slot of a job
// needs a token. A later one excludes the earlier workers, which may be all those that can earn a token.
//
// The placeholder for another member's slot has no other slots here, so only its barred workers show that its
// job has started.
func (j *job) started() bool {
	return j.held > 0 || j.returned || j.hist != nil && (j.hist.reserved > 0 || j.foreign && len(j.hist.used) > 0)
}

func (j *job) priority() int8 { return int8(min(max(j.terms.priority, MinPriority), MaxPriority)) }

func sizeClassCeil(n uint64) uint8 {
	if n == 0 {
		return 0
	}
	return uint8(1 + bits.Len64(n-1))
}

func sizeClassFloor(n uint64) uint8 { return uint8(bits.Len64(n)) }

// maxSizeOf returns the largest size that a worker of the given size class accepts.
func maxSizeOf(class uint8) uint64 { return 1 << class >> 1 }

// A queue holds the waiting jobs that have the same requirement, grouped into flows.
type queue struct {
	need    requirement
	buckets []*bucket // the worker buckets that meet the requirement
	idle    int       // number of worker groups in these buckets that have an idle member
	cursor  uint64    // round-robin position among those groups, at which the next search for candidates starts
	flows   map[flowKey]*flow
	lanes   []*lane // one for each tenant that has a flow, in an arbitrary but deterministic order
	laneOf  map[*account]*lane
	parked  []*flow // flows that no idle worker may serve; they return to their lanes when that may have changed
	jobs    int     // those in flows and those with a reservation

	elsewhere int64 // the networks at other cluster members that meet the requirement, in multiples of 1/unit
	reserved  heap[queuedReservation]
	deferred  bool // a flow was parked although it has an idle worker, which had no turn
}

// A lane holds the flows of one tenant in one queue.
type lane struct {
	account *account
	ready   heap[*flow] // those that are not parked
	flows   int
	at      int // index in queue.lanes
}

// A flow holds the waiting jobs of one lane that have the same priority and exclude the same
// workers. If no worker can take its oldest job, none can take the others, so they are all skipped
// together.
type flow struct {
	key      flowKey
	queue    *queue
	lane     *lane
	jobs     heap[*job]
	excluded exclusions
	parked   bool
	at       int // index in lane.ready or queue.parked

	losing   bool  // it has lost a contest since one of its jobs was last placed
	losingUs int64 // the time of the first such contest

	continuation *continuation // set if the flow only stands for that in contests, and is in no queue
}

type flowKey struct {
	tenant, exclusions string
	priority           int8
	continues          bool // see terms.continues
}

func (f *flow) setIndex(i int) { f.at = i }

// before orders the flows of one tenant.
func (f *flow) before(o *flow) bool {
	if f.key.priority != o.key.priority {
		return f.key.priority > o.key.priority
	}
	if f.key.continues != o.key.continues { // The longer a chunk takes, the more of its workers leave.
		return f.key.continues
	}
	return f.jobs[0].before(o.jobs[0])
}

func (j *job) setIndex(i int) { j.at = int32(i) }

func (j *job) before(o *job) bool {
	if j.since != o.since {
		return j.since < o.since
	}
	return j.seq < o.seq
}

// exclusions lists the workers and identity groups that must not take a job's slots.
type exclusions struct {
	groups []string // owners and networks (the parts of identity groups), sorted
	keys   []string // sorted
	soft   []string // keys, sorted, that are excluded only while another worker is eligible
	only   string   // key of the only eligible worker; empty if there is no such restriction
}

func (j *job) exclusions() exclusions {
	var b exclusions
	add := func(p identity) {
		b.keys = append(b.keys, p.key)
		for part := range quorum.GroupParts(p.group) {
			b.groups = append(b.groups, part)
		}
	}
	for i := range j.slots {
		if s := j.slots[i].state; s == slotHeld || s == slotReleased || s == slotReserved {
			add(j.slots[i].holder)
		}
	}
	for _, p := range j.history().used {
		add(p)
	}
	b.groups, b.keys = distinct(b.groups), distinct(b.keys)
	b.soft = distinct(slices.Concat(j.history().excluded, j.history().avoided))
	b.only = j.terms.only
	return b
}

// exclusionsFor returns the exclusions without the one that follows from the given slot.
func (j *job) exclusionsFor(number uint32) exclusions {
	others := job{terms: j.terms, hist: j.hist}
	others.slots = slices.DeleteFunc(slices.Clone(j.slots), func(s slot) bool { return s.number == number })
	return others.exclusions()
}

func distinct(s []string) []string {
	if len(s) < 2 {
		return s
	}
	slices.Sort(s)
	return slices.Compact(s)
}

// key returns a string that is equal for equal exclusions.
func (b exclusions) key() string {
	if len(b.groups) == 0 && len(b.keys) == 0 && len(b.soft) == 0 && b.only == "" {
		return ""
	}
	var text strings.Builder
	for _, list := range [...][]string{b.groups, b.keys, b.soft} {
		text.Write(binary.AppendUvarint(nil, uint64(len(list))))
		for _, s := range list {
			text.Write(binary.AppendUvarint(nil, uint64(len(s))))
			text.WriteString(s)
		}
	}
	text.WriteString(b.only)
	return text.String()
}

// lane returns the lane of a tenant, creating it if necessary.
func (q *queue) lane(a *account) *lane {
	l := q.laneOf[a]
	if l == nil {
		l = &lane{account: a, at: len(q.lanes)}
		q.lanes = append(q.lanes, l)
		q.laneOf[a] = l
	}
	return l
}

func (q *queue) removeLane(l *lane) {
	q.lanes = swapRemove(q.lanes, l.at, func(l *lane) *int { return &l.at })
	delete(q.laneOf, l.account)
}

// park takes f out of the ready heap, so that its jobs are skipped until an eligible worker becomes
// idle.
func (q *queue) park(f *flow) {
	f.lane.ready.remove(f.at)
	f.parked, f.at = true, len(q.parked)
	q.parked = append(q.parked, f)
}

// unpark removes a flow from the parked list. It does not add the flow to the ready heap.
func (q *queue) unpark(f *flow) {
	q.parked = swapRemove(q.parked, f.at, func(f *flow) *int { return &f.at })
	f.parked = false
}

// wake moves the parked flows for which test returns true to the ready heap.
func (q *queue) wake(test func(*flow) bool) {
	for i := 0; i < len(q.parked); {
		f := q.parked[i]
		if f.isSuspended() || !test(f) {
			i++
			continue
		}
		q.unpark(f)
		f.lane.ready.push(f)
	}
}

// hasReadyFlow reports whether a job of the queue waits only for a free credit or a turn.
func (q *queue) hasReadyFlow() bool {
	awaitsTurn := q.deferred && len(q.parked) > 0
	return awaitsTurn || slices.ContainsFunc(q.lanes, func(l *lane) bool { return len(l.ready) > 0 })
}
