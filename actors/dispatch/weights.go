package dispatch

import (
	"container/list"
	"slices"

	"github.com/hashicorp/golang-lru/v2/simplelru"
)

// This file derives the weights of networks from the orchestrator's measurements. Claims can only lower a weight.

const (
	// unit represents one network or one core in the fields of a tally, which count fractions of them.
	unit = 1 << 10
	// maxSpeedup is the most that a core counts for, as a multiple of the median core.
	maxSpeedup = 2
	// threadsPerCore allows for hardware threads, which run tasks at once but add little to the measured cores.
	threadsPerCore = 2
	// pauseGraceUs is how long a network still counts as a part of the fleet after its credits have fallen to zero. New
	// workers reach the limit of their trials together, and the first two to continue must not get all waiting jobs.
	pauseGraceUs = 5_000_000
	// measurementChanges is the number of changes for which a new Throughput counts. They are rare and matter more.
	measurementChanges = 64
	// maxDebtors is the number of absent networks that are remembered, with their debts.
	maxDebtors = 64 << 10
)

// Throughput is the result of challenges that the workers of one network have computed at the same time.
type Throughput struct {
	Cores     uint32 // the number of challenges that ran in parallel
	FuelPerMs uint64 // their total speed
	Partial   bool   // the workers also had tasks, so they may have more cores
}

// Exceeds reports whether t proves more than o.
func (t Throughput) Exceeds(o Throughput) bool {
	return t.Cores > o.Cores || t.Cores == o.Cores && t.FuelPerMs > o.FuelPerMs
}

// A network holds the available workers that share an address prefix or, if they have none, an owner. A worker with
// neither is a network of its own. Weights belong to networks, because one machine can have any number of keys.
type network struct {
	id         identity
	groups     []*workerGroup // one for each bucket in which it has workers
	fuelPerMs  uint64         // the best benchmark of one core
	throughput Throughput
	// debt is the number of slots by which a removed group had exceeded its quota. New groups inherit it until one of
	// the network's groups has a turn again.
	debt   float64
	served bool // it has received a slot
	at     int  // index in fleet.all
}

// A tally holds sums over worker groups, in multiples of 1/unit.
type tally struct {
	networks int64
	free     int64 // the networks with a free credit
	full     int64 // the networks for which no more slots should wait
	cores    int64 // the weight in the lottery
	power    int64 // the weight in the quotas: cores times their relative speed
}

func (t *tally) add(o tally, sign int64) {
	t.networks += sign * o.networks
	t.free += sign * o.free
	t.full += sign * o.full
	t.cores += sign * o.cores
	t.power += sign * o.power
}

// fleet holds the networks, and the typical values with which each of them is compared.
type fleet struct {
	networks  map[identity]*network
	all       []*network // in an arbitrary but deterministic order
	debts     *simplelru.LRU[identity, float64]
	newcomers []newcomer // oldest first; at most maxDebtors

	changes int // to workers, since the following values were computed
	// A benchmark is noisy, and a worker can improve it by delaying its pongs. Speeds are therefore clamped to the range
	// from the median to the 80th percentile, which a small minority cannot move.
	medianSpeed, highSpeed uint64
	medianCredits          uint64 // per core
	medianClaim            int64  // of cores
	// medianCores is the median over the networks whose cores are known. A claim up to it needs no proof, so that the
	// networks that are measured first have no advantage.
	medianCores float64

	pauses       list.List // of pause, oldest first
	pauseOf      map[identity]*list.Element
	pausedGroups map[identity]*workerGroup // the last group of each connected network that has withdrawn its credits
	pausedByCap  map[capacity]int64        // the number of pauses
}

// A pause records that the last available worker of a network has no credits.
type pause struct {
	id      identity
	cap     capacity
	untilUs int64
}

func newFleet() *fleet {
	debts, _ := simplelru.NewLRU[identity, float64](maxDebtors, nil) // fails only for a size below 1
	return &fleet{
		networks: map[identity]*network{}, debts: debts, medianSpeed: 1, highSpeed: 1,
		pauseOf: map[identity]*list.Element{}, pausedByCap: map[capacity]int64{},
		pausedGroups: map[identity]*workerGroup{},
	}
}

// join adds a new group to its network.
func (f *fleet) join(c *workerGroup, nowUs int64) {
	n := f.networks[c.id]
	if n == nil {
		n = &network{id: c.id, at: len(f.all)}
		n.debt, _ = f.debts.Peek(c.id)
		known := f.debts.Remove(c.id)
		if !known && !c.bucket.cap.borrowed && len(f.newcomers) < maxDebtors {
			f.newcomers = append(f.newcomers, newcomer{id: c.id, dueUs: nowUs + firstTokenUs})
		}
		f.endPause(c.id)
		delete(f.pausedGroups, c.id)
		f.networks[c.id] = n
		f.all = append(f.all, n)
	}
	n.groups = append(n.groups, c)
	c.network = n
}

// leave removes an empty group from its network.
func (f *fleet) leave(c *workerGroup) {
	n := c.network
	n.debt = max(n.debt, min(c.slotsUntilTurn()-1, minSavings))
	n.groups = slices.DeleteFunc(n.groups, func(o *workerGroup) bool { return o == c })
	if len(n.groups) > 0 {
		f.weigh(n)
		return
	}
	f.debts.Add(n.id, n.debt)
	delete(f.networks, n.id)
	f.all = swapRemove(f.all, n.at, func(n *network) *int { return &n.at })
}

// include applies the measurements of an available worker to its network.
func (f *fleet) include(w *worker) {
	n := w.peers.network
	n.fuelPerMs = max(n.fuelPerMs, w.fuelPerMs)
	if w.throughput.Exceeds(n.throughput) {
		n.throughput = w.throughput
		if !w.cap.borrowed {
			f.changes += measurementChanges
		}
	}
	f.weigh(n)
}

func (n *network) claimedCores() (cores int64) {
	for _, c := range n.groups {
		cores += c.claimedCores
	}
	return cores
}

// speed returns the fuel per millisecond with which one core of a network counts; see fleet.medianSpeed.
func (f *fleet) speed(n *network) float64 {
	return float64(min(max(n.fuelPerMs, f.medianSpeed), f.highSpeed))
}

// provenCores converts a network's throughput to cores. The number of parallel challenges alone proves nothing, because
// one core can pose as many slow ones. It limits the effect of noise: with one or two, speed adds nothing.
func (f *fleet) provenCores(n *network) float64 {
	parallel := min(int64(n.throughput.Cores), n.claimedCores())
	bySpeed := float64(n.throughput.FuelPerMs) / f.speed(n)
	limit := float64((parallel - 1) * maxSpeedup)
	return max(min(bySpeed, limit), 1)
}

// plausibleCores returns the number of a worker's tasks that count as running. If any claim were believed, the time in
// a slow worker's queue would count as its run time, and its tasks would never be late. Small fleets are not measured,
// and the members of a pool were chosen by an operator, so their claims stand.
func (f *fleet) plausibleCores(w *worker) int {
	if len(f.all) < minNetworks || f.medianClaim == 0 || w.cap.pool != "" {
		return w.cores
	}
	measured := w.throughput
	if w.peers != nil {
		measured = w.peers.network.throughput
	}
	return int(min(int64(w.cores), threadsPerCore*max(int64(measured.Cores), f.medianClaim)))
}

// weigh computes the weights of a network, and divides them between its groups.
func (f *fleet) weigh(n *network) {
	claimed := n.claimedCores()
	speed := f.speed(n)
	cores := max(f.provenCores(n), min(float64(claimed), f.medianCores))
	for _, c := range n.groups {
		part := unit * float64(c.claimedCores) / float64(claimed)
		ownCores := part * cores
		power := ownCores * speed / float64(f.medianSpeed)
		c.setWeights(max(int64(part), 1), max(int64(ownCores), 1), max(int64(power), 1))
	}
}

// calibrate computes the typical values again if enough has changed to pay for a visit to every network.
func (f *fleet) calibrate() {
	if len(f.all) == 0 || f.changes <= len(f.all)/4 {
		return
	}
	f.changes = 0
	speeds := make([]uint64, len(f.all))
	credits := make([]uint64, len(f.all))
	claims := make([]int64, len(f.all))
	for i, n := range f.all {
		claims[i] = n.claimedCores()
		speeds[i] = max(n.fuelPerMs, 1)
		credits[i] = uint64(n.groups[0].credits / n.groups[0].claimedCores)
	}
	slices.Sort(speeds)
	slices.Sort(credits)
	slices.Sort(claims)
	last := len(f.all) - 1
	f.medianClaim = claims[last/2]
	f.medianCredits = credits[last/2]
	f.medianSpeed = speeds[last/2]
	f.highSpeed = max(min(speeds[last*4/5], f.medianSpeed*maxSpeedup), f.medianSpeed)
	f.medianCores = f.findMedianCores()
	for _, n := range f.all {
		f.weigh(n)
	}
}

// findMedianCores returns the new value of medianCores. A network's cores are known if it claims only one, or
// if it was measured while it had no tasks.
func (f *fleet) findMedianCores() float64 {
	var known []float64
	for _, n := range f.all {
		if n.claimedCores() == 1 || n.throughput.Cores > 0 && !n.throughput.Partial {
			known = append(known, f.provenCores(n))
		}
	}
	if len(known) == 0 {
		return 1
	}
	slices.Sort(known)
	return known[(len(known)-1)/2]
}

// beginPause keeps counting a network that has just lost its last available worker.
func (f *fleet) beginPause(last *workerGroup, c capacity, nowUs int64) {
	if id := last.id; f.networks[id] == nil {
		last.pausedAt = last.bucket.clock
		f.pausedGroups[id] = last
		f.pauseOf[id] = f.pauses.PushBack(pause{id: id, cap: c, untilUs: nowUs + pauseGraceUs})
		f.pausedByCap[c]++
	}
}

func (f *fleet) endPause(id identity) {
	e := f.pauseOf[id]
	if e == nil {
		return
	}
	delete(f.pauseOf, id)
	c := f.pauses.Remove(e).(pause).cap
	f.pausedByCap[c]--
	if f.pausedByCap[c] == 0 {
		delete(f.pausedByCap, c)
	}
}

func (f *fleet) expirePauses(nowUs int64) {
	for e := f.pauses.Front(); e != nil && e.Value.(pause).untilUs <= nowUs; e = f.pauses.Front() {
		f.endPause(e.Value.(pause).id)
	}
}
