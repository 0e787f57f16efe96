package dispatch

import (
	"encoding/binary"
	"math/bits"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/actors/quorum"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A requirement is the class of workers that a job needs, together with its priority. A size is
// encoded as 0 for zero, and otherwise as 1 plus its binary logarithm, rounded up.
type requirement struct {
	priority            int8
	tier, memory, chunk uint8
	shared, referee     bool
	pool                string
}

func requirementOf(j *job) requirement {
	return requirement{
		priority: int8(min(max(j.terms.priority, MinPriority), MaxPriority)),
		tier:     uint8(min(max(j.terms.tier, 1), 255)),
		memory:   sizeClassCeil(j.terms.memory),
		chunk:    sizeClassCeil(j.input),
		shared:   len(j.terms.shared) > 0,
		referee:  j.terms.kind == eventv1.JobKind_JOB_KIND_CHECK && j.terms.only == "",
		pool:     j.terms.pool,
	}
}

func sizeClassCeil(n uint64) uint8 {
	if n == 0 {
		return 0
	}
	return uint8(1 + bits.Len64(n-1))
}

func sizeClassFloor(n uint64) uint8 { return uint8(bits.Len64(n)) }

// maxSizeOf returns the largest size that a worker of the given size class accepts.
func maxSizeOf(class uint8) uint64 { return 1 << class >> 1 }

// A level holds all waiting jobs of one priority.
type level struct {
	priority int8
	queues   []*queue // in order of creation
	tenants  map[string]*tenant
	// retired holds the tenants without waiting jobs, kept while their turn is later than clock so
	// that they cannot regain it early.
	retired []*tenant
	clock   uint64 // virtual time of fair queueing, which is the turn of the tenant that was served last
	waiting int    // number of waiting jobs
}

// tenant is the fair queueing state of a tenant within one level.
type tenant struct {
	name    string
	turn    uint64 // virtual start time; the lowest is served next
	jobs    int    // number of its jobs waiting in this level
	retired bool
}

// A queue holds the waiting jobs that have the same requirement, grouped into flows.
type queue struct {
	need   requirement
	level  *level
	pools  []*pool // the worker pools that meet the requirement
	idle   int     // number of worker groups in these pools that have an idle member
	cursor uint64  // round-robin position among those groups, at which the next search for candidates starts
	flows  map[flowKey]*flow
	ready  heap[*flow]
	parked []*flow // flows that no idle worker may serve; they move to ready when that may have changed
	jobs   int
}

// A flow holds the waiting jobs of one queue that belong to the same tenant and exclude the same
// workers. If no worker can take its oldest job, none can take the others, so they are all skipped
// together.
type flow struct {
	key      flowKey
	queue    *queue
	tenant   *tenant
	turn     uint64 // copy of tenant.turn, by which queue.ready is ordered; queue.next updates it lazily
	jobs     heap[*job]
	excluded exclusions
	parked   bool
	at       int // index in queue.ready or queue.parked
}

type flowKey struct{ tenant, exclusions string }

func (f *flow) setIndex(i int) { f.at = i }

func (f *flow) before(o *flow) bool {
	if f.turn != o.turn {
		return f.turn < o.turn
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
		if s := j.slots[i].state; s == slotHeld || s == slotReleased {
			add(j.slots[i].holder)
		}
	}
	for _, p := range j.history().used {
		add(p)
	}
	b.groups, b.keys = distinct(b.groups), distinct(b.keys)
	b.soft, b.only = distinct(slices.Clone(j.history().excluded)), j.terms.only
	return b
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

// level returns the set of waiting jobs that have the given priority, creating it if necessary.
func (m *Matcher) level(priority int8) *level {
	i, ok := slices.BinarySearchFunc(m.levels, priority, func(l *level, p int8) int { return int(p) - int(l.priority) })
	if !ok {
		m.levels = slices.Insert(m.levels, i, &level{priority: priority, tenants: make(map[string]*tenant)})
	}
	return m.levels[i]
}

// maxIdleQueues is the total number of queues at which the empty ones are removed. They are kept
// until then because creating a queue visits every worker pool.
const maxIdleQueues = 256

func (m *Matcher) queue(n requirement) *queue {
	q := m.queues[n]
	if q != nil {
		return q
	}
	if len(m.queues) >= maxIdleQueues {
		m.sweepQueues()
	}
	q = &queue{need: n, level: m.level(n.priority), flows: make(map[flowKey]*flow)}
	m.queues[n] = q
	q.level.queues = append(q.level.queues, q)
	m.linkQueue(q)
	return q
}

// sweepQueues removes the empty queues.
func (m *Matcher) sweepQueues() {
	for n, q := range m.queues {
		if q.jobs > 0 {
			continue
		}
		delete(m.queues, n)
		q.level.queues = slices.DeleteFunc(q.level.queues, func(o *queue) bool { return o == q })
		for _, p := range q.pools {
			p.queues = slices.DeleteFunc(p.queues, func(o *queue) bool { return o == q })
		}
	}
}

// enqueue queues a job, if it has a waiting slot, with the other jobs that have the same
// requirement, tenant and exclusions.
func (m *Matcher) enqueue(j *job) {
	if j.waiting == 0 {
		return
	}
	q := m.queue(requirementOf(j))
	b := j.exclusions()
	key := flowKey{j.terms.tenant, b.key()}
	q.jobs++
	q.level.waiting++
	t := q.level.addJob(key.tenant)
	f := q.flows[key]
	if f != nil {
		j.flow = f
		f.jobs.push(j)
		if !f.parked && j.at == 0 {
			q.ready.fix(f.at)
		}
		return
	}
	f = &flow{key: key, queue: q, tenant: t, turn: t.turn, excluded: b}
	q.flows[key] = f
	j.flow = f
	f.jobs.push(j)
	q.ready.push(f)
}

// dequeue removes a job from the waiting jobs, if it is queued. It does not change the job's slots.
func (m *Matcher) dequeue(j *job) {
	f := j.flow
	if f == nil {
		return
	}
	q := f.queue
	first := j.at == 0
	f.jobs.remove(int(j.at))
	j.flow = nil
	q.jobs--
	q.level.waiting--
	switch {
	case len(f.jobs) == 0:
		delete(q.flows, f.key)
		if f.parked {
			q.unpark(f)
		} else {
			q.ready.remove(f.at)
		}
	case first && !f.parked:
		q.ready.fix(f.at)
	}
	q.level.removeJob(f.tenant)
}

// addJob counts one more waiting job for a tenant and returns the tenant, creating it if necessary.
// A tenant that becomes active again is not served before those that stayed active, or before its
// previous turn has passed.
func (l *level) addJob(name string) *tenant {
	t := l.tenants[name]
	if t == nil {
		t = &tenant{name: name}
		l.tenants[name] = t
	}
	if t.jobs == 0 {
		t.turn = max(t.turn, l.clock)
	}
	t.jobs++
	return t
}

// removeJob counts one waiting job fewer for a tenant.
func (l *level) removeJob(t *tenant) {
	t.jobs--
	switch {
	case l.waiting == 0:
		l.reset()
	case t.jobs > 0 || t.retired:
	case t.turn <= l.clock:
		delete(l.tenants, t.name)
	default:
		t.retired = true
		l.retired = append(l.retired, t)
	}
}

// reset clears the fair queueing state. It is called when no job is waiting.
func (l *level) reset() {
	clear(l.tenants)
	l.retired, l.clock = nil, 0
}

// charge advances a tenant's virtual time because one of its slots was placed. It also removes up
// to two entries from l.retired that no longer need to be remembered.
func (l *level) charge(t *tenant) {
	l.clock = max(l.clock, t.turn)
	t.turn = l.clock + 1
	for range 2 {
		if len(l.retired) == 0 {
			return
		}
		r := l.retired[0]
		if r.jobs == 0 && r.turn > l.clock {
			return
		}
		l.retired[0] = nil
		l.retired = l.retired[1:]
		r.retired = false
		if r.jobs == 0 {
			delete(l.tenants, r.name)
		}
	}
}

// park takes f out of the ready heap, so that its jobs are skipped until an eligible worker becomes
// idle.
func (q *queue) park(f *flow) {
	q.ready.remove(f.at)
	f.parked, f.at = true, len(q.parked)
	q.parked = append(q.parked, f)
}

// unpark removes a flow from the parked list. It does not add the flow to the ready heap.
func (q *queue) unpark(f *flow) {
	last := len(q.parked) - 1
	q.parked[f.at] = q.parked[last]
	q.parked[f.at].at = f.at
	q.parked[last] = nil
	q.parked = q.parked[:last]
	f.parked = false
}

// wake moves the parked flows for which test returns true to the ready heap.
func (q *queue) wake(test func(*flow) bool) {
	for i := 0; i < len(q.parked); {
		f := q.parked[i]
		if !test(f) {
			i++
			continue
		}
		q.unpark(f)
		f.turn = f.tenant.turn
		q.ready.push(f)
	}
}

// next returns the ready flow whose tenant is to be served next, or nil if no flow is ready or no
// worker that meets the queue's requirement is idle.
func (q *queue) next() *flow {
	if q.idle == 0 || len(q.ready) == 0 {
		return nil
	}
	for {
		f := q.ready[0]
		if f.turn == f.tenant.turn {
			return f
		}
		f.turn = f.tenant.turn
		q.ready.fix(0)
	}
}
