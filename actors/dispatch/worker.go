package dispatch

import (
	"cmp"
	"slices"

	"github.com/shardy-network/orchestrator/actors/verification/quorum"
)

// Worker describes a connected worker that has passed the benchmark, as reported by the gateway.
type Worker struct {
	Key         []byte
	Group       string // identity group (see quorum.JoinGroup); if empty, the worker is a group of its own
	Tier        uint32 // measured; numbered from 1
	MemoryBytes uint64 // measured; treated as rounded down to a power of two, or above 512 MiB to a multiple of 256
	ChunkBytes  uint64 // largest input offered to it; treated as rounded down to a power of two
	MFlops      uint64 // measured speed in MFLOPS; used only for statistics
	FuelPerMs   uint64 // measured; 0 is treated as 1
	Credits     uint32 // slots that it accepts at once, capped by Config.MaxCredits
	Cores       uint32 // tasks that it runs at once, as it claims; 0 if unknown
	CPUShare    uint32 // percentage of the time for which it computes, as it claims; 0 means 100
	Draining    bool
	Quarantined bool   // the reason why it is draining
	HasOwner    bool   // Group includes an owner; used only for explanations
	SharedData  bool   // supports jobs with shared data
	Borrowed    bool   // connected to another cluster member, which has lent its credits
	Referee     bool   // takes only the referee's checks
	Pool        string // the pool of which it is a member, if any
	Exclusive   bool   // takes only the jobs of its pool
	Independent bool   // its pool is independent, so its share is not limited
	GPUMops     uint64 // measured speed of its GPU; 0 if it has none
	// Throughput is measured for the worker's whole network. Without it, the network counts as one core.
	Throughput Throughput
	// PortableOnly limits the worker to the modules that wasm.Portable accepts, because it miscompiles others.
	PortableOnly bool
	// ClaimedMemoryBytes includes the memory that it has yet to prove. It is used only for explanations and statistics.
	ClaimedMemoryBytes uint64
}

// claimedCores returns the upper limit on the worker's cores. A loan does not include the worker's claim, so
// the measured cores take its place.
func (w Worker) claimedCores() int64 {
	if w.Borrowed {
		return int64(max(w.Throughput.Cores, 1))
	}
	return int64(max(w.Cores, 1))
}

type worker struct {
	key          string
	group        string
	cap          capacity
	fuelPerMs    uint64
	mflops       uint64
	cpuShare     uint32
	credits      uint32
	inflight     uint32
	queuedMs     uint64 // predicted total run time of the slots that it holds
	cores        int
	claimedCores int64 // at least 1
	throughput   Throughput
	progress     *progress // nil until a worker with this key has received a task
	stay         stay
	connected    bool
	draining     bool
	gone         bool // its session has ended; a later session of the same worker gets a new worker struct

	quarantined, hasOwner bool   // see Worker
	withheld              string // see Matcher.Withheld
	claimedMemory         uint8  // a memory class, at least cap.memory

	peers    *workerGroup // its group within its bucket; nil if the worker is not in a bucket
	memberAt int          // index in peers.members
	idleAt   int          // index in peers.idle, or -1 if busy
}

// A capacity is a class of workers that can take the same jobs. The fields memory and chunk encode
// a size in bytes as 0 for zero, and otherwise as 1 plus its binary logarithm, rounded down. For memory, see memory.go.
type capacity struct {
	tier, memory, chunk uint8
	shared, referee     bool
	borrowed            bool
	exclusive           bool
	independent         bool
	portableOnly        bool
	gpu                 uint8 // see gpuDoublings
	pool                string
	lacks               traits
}

// meets reports whether the workers may take the jobs with a requirement.
func (c capacity) meets(n requirement) bool {
	largeEnough := c.tier >= n.tier && c.memory >= n.memory && c.chunk >= n.chunk
	switch {
	case !largeEnough, n.shared && !c.shared, c.referee != n.referee, c.portableOnly && !n.portable:
		return false
	case c.borrowed && n.foreign: // A member can lend only its own workers.
		return false
	}
	return c.serves(n.pool) && c.lacks&n.traits == 0
}

// serves reports whether the workers may take jobs that are restricted to the named pool, or to none.
func (c capacity) serves(pool string) bool { return c.pool == pool || pool == "" && !c.exclusive }

func compareCapacity(a, b *bucket) int {
	return cmp.Or(cmp.Compare(a.cap.tier, b.cap.tier), cmp.Compare(a.cap.memory, b.cap.memory),
		cmp.Compare(a.cap.chunk, b.cap.chunk),
		compareBool(a.cap.shared, b.cap.shared), compareBool(a.cap.referee, b.cap.referee),
		cmp.Compare(a.cap.pool, b.cap.pool), compareBool(a.cap.exclusive, b.cap.exclusive),
		compareBool(a.cap.borrowed, b.cap.borrowed),
		compareBool(a.cap.independent, b.cap.independent), cmp.Compare(a.cap.gpu, b.cap.gpu),
		cmp.Compare(a.cap.lacks, b.cap.lacks), compareBool(a.cap.portableOnly, b.cap.portableOnly))
}

func compareBool(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	}
	return 1
}

// A bucket holds the available workers of one capacity: those that are connected, are not draining,
// have credits and are not held back as stragglers.
type bucket struct {
	cap    capacity
	groups map[identity]*workerGroup
	all    []*workerGroup // all groups, in an arbitrary but deterministic order
	idle   []*workerGroup // groups with an idle worker
	queues []*queue

	tally       tally              // the sum over all
	lottery     sumTree            // the cores of the groups in all
	clock       float64            // see quota.go
	savingSince float64            // the value of clock before which no tokens were saved
	turns       []*workerGroup     // the idle groups that have a token
	throttled   heap[*workerGroup] // the other idle groups
}

// A workerGroup holds the workers of a bucket that share a network or, if they have none, an owner. A
// group provides one candidate per draw, so using more owner keys in one network does not raise its
// chance of being drawn.
type workerGroup struct {
	// group is the network or owner that the members share (see quorum.PrimaryPart); empty for a
	// worker with neither.
	group   string
	id      identity
	bucket  *bucket
	members []*worker
	idle    []*worker
	cursor  uint64 // selects the idle member that is the next candidate
	allAt   int    // index in bucket.all
	idleAt  int    // index in bucket.idle, or -1 if no member is idle

	network               *network
	claimedCores, credits int64   // sums over members
	tally                 tally   // its part of bucket.tally
	due                   float64 // the value of bucket.clock from which it has a token
	pausedAt              float64 // the value of bucket.clock when its network withdrew the last credit
	turn                  turnState
	turnAt                int // index in the list that turn names
	reserved              heap[*reservation]
	continuations         int  // the number of those that wait for its members
	freed                 bool // it is in roster.freed
}

// Ready records that a worker is connected and has passed the benchmark, or updates its properties.
func (m *Matcher) Ready(r Worker) {
	key := string(r.Key)
	m.terms.portabilityMatters = m.terms.portabilityMatters || r.PortableOnly
	m.roster.connect(m.roster.worker(key, m.watch.workers[key]), r)
}

func capacityOf(r Worker) capacity {
	return capacity{
		tier:         uint8(min(r.Tier, 255)),
		memory:       memoryClassFloor(r.MemoryBytes),
		chunk:        sizeClassFloor(r.ChunkBytes),
		gpu:          gpuDoublings(r),
		shared:       r.SharedData,
		referee:      r.Referee,
		borrowed:     r.Borrowed,
		exclusive:    r.Exclusive,
		independent:  r.Independent,
		portableOnly: r.PortableOnly,
		pool:         r.Pool,
	}
}

// Credits sets the number of slots that a worker accepts at once, including those that it already
// holds.
func (m *Matcher) Credits(key []byte, n uint32) {
	if w := m.roster.connectedWorker(key); w != nil {
		m.roster.changeCredits(w, n)
	}
}

// Withheld records why a worker's gateway has set its credits to 0, as a phrase that follows a number of workers in an
// explanation. Without a reason, the worker itself has asked for no tasks. The reason lasts until it has credits again.
func (m *Matcher) Withheld(key []byte, reason string) {
	if w := m.roster.connectedWorker(key); w != nil {
		w.withheld = reason
	}
}

// Drain sets whether a worker is draining. A draining worker receives no new slots.
func (m *Matcher) Drain(key []byte, on bool) {
	if w := m.roster.connectedWorker(key); w != nil {
		m.roster.drain(w, on)
	}
}

// Gone records that a worker's session has ended. The worker remains excluded from the jobs whose
// slots it held until those slots are requested again. Its credits are discarded immediately.
func (m *Matcher) Gone(key []byte) {
	if w := m.roster.connectedWorker(key); w != nil {
		m.roster.disconnect(w)
		m.dataCache.invalidate(w.key)
	}
}

func (w *worker) freeCredits() uint32 {
	if w.credits <= w.inflight || w.progress.occupied() {
		return 0
	}
	return w.credits - w.inflight
}

// markIdle adds a member to the group's idle list.
func (c *workerGroup) markIdle(w *worker) {
	w.idleAt = len(c.idle)
	c.idle = append(c.idle, w)
	if len(c.idle) > 1 {
		return
	}
	c.refresh()
	p := c.bucket
	c.idleAt = len(p.idle)
	p.idle = append(p.idle, c)
	for _, q := range p.queues {
		q.idle++
	}
}

// markBusy removes a member from the group's idle list.
func (c *workerGroup) markBusy(w *worker) {
	c.idle = swapRemove(c.idle, w.idleAt, func(w *worker) *int { return &w.idleAt })
	w.idleAt = -1
	if len(c.idle) > 0 {
		return
	}
	c.refresh()
	p := c.bucket
	p.idle = swapRemove(p.idle, c.idleAt, func(c *workerGroup) *int { return &c.idleAt })
	c.idleAt = -1
	for _, q := range p.queues {
		q.idle--
	}
}

// excludes reports whether a worker must not take the job. If soft is true, workers that lost a
// slot of the job count as excluded.
func (b *exclusions) excludes(w *worker, soft bool) bool {
	return b.excludesGroup(w.group) || b.excludesKey(w.key, soft)
}

// excludesGroup reports whether the owner or the network of an identity group is excluded.
func (b *exclusions) excludesGroup(group string) bool {
	if len(b.groups) == 0 {
		return false
	}
	for part := range quorum.GroupParts(group) {
		if slices.Contains(b.groups, part) {
			return true
		}
	}
	return false
}

func (b *exclusions) excludesKey(key string, soft bool) bool {
	if b.only != "" && b.only != key {
		return true
	}
	return slices.Contains(b.keys, key) || soft && slices.Contains(b.soft, key)
}
