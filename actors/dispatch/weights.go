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
	// gpuMopsPerCore is the measured speed at which a GPU counts as one core.
	gpuMopsPerCore = 2000
	// maxGPUDoublings limits the factor by which a GPU multiplies the weight of its worker.
	maxGPUDoublings = 12
	// pauseGraceUs is how long a network still counts as a part of the fleet after its credits have fallen to zero. New
	// workers reach the limit of their trials together, and the first two to continue must not get all waiting jobs.
	pauseGraceUs = 5_000_000
	// maxDebtors is the number of absent networks whose debts are remembered.
	maxDebtors = 64 << 10
)

// Throughput is the result of challenges that the workers of one network have computed at the same time.
type Throughput struct {
	Cores     uint32 // the number of challenges that ran in parallel
	FuelPerMs uint64 // their total speed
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
	debt float64
	at   int // index in fleet.all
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
	networks map[identity]*network
	all      []*network // in an arbitrary but deterministic order
	debts    *simplelru.LRU[identity, float64]

	changes int // to workers, since the following values were computed
	// A benchmark is noisy, and a worker can improve it by delaying its pongs. Speeds are therefore clamped to the range
	// from the median to the 80th percentile, which a small minority cannot move.
	medianSpeed, highSpeed uint64
	medianCredits          uint64 // per core

	pauses      list.List // of pause, oldest first
	pauseOf     map[identity]*list.Element
	pausedByCap map[capacity]int64 // the number of pauses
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
	}
}

// join adds a new group to its network.
func (f *fleet) join(c *workerGroup) {
	n := f.networks[c.id]
	if n == nil {
		n = &network{id: c.id, at: len(f.all)}
		n.debt, _ = f.debts.Peek(c.id)
		f.debts.Remove(c.id)
		f.endPause(c.id)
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
	if n.debt > 0 {
		f.debts.Add(n.id, n.debt)
	}
	delete(f.networks, n.id)
	last := len(f.all) - 1
	f.all[n.at] = f.all[last]
	f.all[n.at].at = n.at
	f.all[last] = nil
	f.all = f.all[:last]
}

// include applies the measurements of an available worker to its network.
func (f *fleet) include(w *worker) {
	n := w.peers.network
	n.fuelPerMs = max(n.fuelPerMs, w.fuelPerMs)
	if w.throughput.FuelPerMs > n.throughput.FuelPerMs {
		n.throughput = w.throughput
	}
	f.weigh(n)
}

// weigh computes the weights of a network, and divides them between its groups.
func (f *fleet) weigh(n *network) {
	var claimed int64
	for _, c := range n.groups {
		claimed += c.claimedCores
	}
	speed := float64(min(max(n.fuelPerMs, f.medianSpeed), f.highSpeed))
	// The number of cores alone proves nothing, because one core can pose as many slow ones.
	parallel := min(int64(n.throughput.Cores), claimed)
	cores := max(min(float64(n.throughput.FuelPerMs)/speed, float64(1+(parallel-1)*maxSpeedup)), 1)
	for _, c := range n.groups {
		part := unit * float64(c.claimedCores) / float64(claimed)
		c.setWeights(max(int64(part), 1), max(int64(part*cores), 1), max(int64(part*cores*speed/float64(f.medianSpeed)), 1))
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
	for i, n := range f.all {
		speeds[i] = max(n.fuelPerMs, 1)
		credits[i] = uint64(n.groups[0].credits / n.groups[0].claimedCores)
	}
	slices.Sort(speeds)
	slices.Sort(credits)
	last := len(f.all) - 1
	f.medianCredits = credits[last/2]
	median := speeds[last/2]
	high := max(min(speeds[last*4/5], median*maxSpeedup), median)
	if median == f.medianSpeed && high == f.highSpeed {
		return
	}
	f.medianSpeed = median
	f.highSpeed = high
	for _, n := range f.all {
		f.weigh(n)
	}
}

// beginPause keeps counting a network that has just lost its last available worker.
func (f *fleet) beginPause(id identity, c capacity, nowUs int64) {
	if f.networks[id] == nil {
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

// gpuDoublings returns the binary logarithm of the factor by which a worker's GPU is faster than all of its cores.
func gpuDoublings(w Worker) uint8 {
	return min(sizeClassFloor(w.GPUMops/gpuMopsPerCore/uint64(max(w.Cores, 1))/2), maxGPUDoublings)
}

// factor returns the multiplier of a bucket's weights for the queue's jobs.
func (q *queue) factor(p *bucket) int64 {
	if q.need.kernel {
		return 1 << p.cap.gpu
	}
	return 1
}

// minNetworks is the size of the smallest fleet with quotas and a lottery. In a smaller one, two accomplices are a third
// of the networks, for which these rules give no protection.
const minNetworks = 7

// A census describes the networks that can serve a queue.
type census struct {
	tally
	absent  int64 // the part of tally.networks that is in no bucket
	turns   int   // the number of groups that have a turn
	limited bool  // quotas and the lottery apply
}

func (m *Matcher) census(q *queue) (s census) {
	if q.need.unverified {
		return census{}
	}
	for _, p := range q.buckets {
		if p.cap.independent {
			return census{}
		}
		t := p.tally
		t.cores *= q.factor(p)
		t.power *= q.factor(p)
		s.add(t, 1)
		s.turns += len(p.turns)
	}
	for c, n := range m.fleet.pausedByCap {
		if c.meets(q.need) {
			s.absent += n * unit
		}
	}
	s.networks += s.absent
	s.limited = s.networks > (minNetworks-1)*unit
	return s
}

// manyFree reports whether so many networks have a free credit that they need not wait for the others.
func (s census) manyFree() bool { return 3*s.free >= s.networks }

// mostFree reports whether the networks with a free credit are a fair sample of all.
func (s census) mostFree() bool { return 5*s.free >= 4*s.networks }

// permits reports whether a slot of the queue may be placed now.
func (s census) permits(q *queue) bool {
	return !s.limited || 2*s.absent <= s.networks && (q.need.started || s.turns > 0 || s.manyFree())
}
