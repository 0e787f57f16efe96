package host

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/dispatch"
	clusterv1 "github.com/shardy-network/orchestrator/proto/shardy/cluster/v1"
)

// loans lets the slots of one member use the workers of another. A member announces the slots for which it has no idle
// worker. The others queue those slots with their own, and lend one credit of a worker when it is a slot's turn.
//
// Messages between members can be lost, and members can disagree about who is a member. A loan is therefore a lease: the
// borrower names its loans in every announcement, the lender ends those that are not named in time, and it answers the
// names of loans that have ended. Only the dispatcher's actor uses this type.
type loans struct {
	d       *dispatcher
	local   map[string]dispatch.Worker // by key: the workers connected to this process, as they were announced
	owned   []bool                     // by shard, in the order of the dispatcher's mailbox
	orphans orphans

	// The borrower's state.
	peers       []string
	borrowed    map[string]*borrowedWorker  // by worker
	wanted      map[dispatch.Slot]time.Time // the announced slots, and since when they have been
	announcedAt time.Time                   // of the last announcement
	eligibleAt  map[string]time.Time        // by job: when another member last said that one of its workers is eligible

	// The lender's state.
	lastLoanID uint64
	lent       map[uint64]*loan
	announced  map[string]*announcement // by member
}

// borrowed is a worker of another process.
type borrowedWorker struct {
	worker   dispatch.Worker
	lender   string
	loans    []uint64
	since    time.Time
	lastUsed time.Time // when it last had something of ours
}

// loan is one credit of a local worker that another member may use.
type loan struct {
	borrower string
	worker   []byte
	job      string // the name under which the matcher counts the credit as taken
	expires  time.Time
}

// wants are the slots that another member last announced, by their names in the matcher.
type announcement struct {
	names   map[string]bool
	expires time.Time
}

// The times of loans.
const (
	lendTick         = 50 * time.Millisecond
	announceInterval = 500 * time.Millisecond // between announcements, while slots wait or loans are held
	leaseTime        = 3 * time.Second        // for which an announcement, or the answer to it, is valid
	maxLoanIdle      = 2 * time.Second        // until one that nobody uses is given back
	maxLoanAge       = 10 * time.Second       // until one is given back at the next chance: the lender has work too
	maxAnnounced     = 64
)

// Messages that only the dispatcher of a cluster member receives.
type (
	lendingTick    struct{}
	membersChanged struct{ members []string }
	shardTaken     int
	shardsLost     struct{ shards []int }
)

// dispatcherActor is the name under which the dispatchers of other processes reach this one's.
const dispatcherActor = "dispatcher"

func newLoans(d *dispatcher) *loans {
	return &loans{
		d: d, local: map[string]dispatch.Worker{}, owned: make([]bool, d.host.cfg.Shards), orphans: newOrphans(d.matcher, d.host.cfg.Cluster.Held),
		borrowed: map[string]*borrowedWorker{}, eligibleAt: map[string]time.Time{}, lent: map[uint64]*loan{}, announced: map[string]*announcement{},
	}
}

func (l *loans) send(to string, m any) {
	h := l.d.host
	h.system.Root.RequestWithCustomSender(actor.NewPID(to, dispatcherActor), m, h.dispatch)
}

// turn runs every lendTick.
func (l *loans) turn(now time.Time) {
	l.returnUnused(now)
	l.expire(now)
	l.orphans.release()
	l.announce(now)
}

// announce tells the other members which slots wait here, and renews the loans that this process holds.
func (l *loans) announce(now time.Time) {
	if len(l.peers) == 0 {
		return
	}
	wants := slices.DeleteFunc(l.d.matcher.Wanting(maxAnnounced), func(w dispatch.Want) bool { return strings.HasPrefix(w.Job, foreignPrefix) })
	since, hasNew := make(map[dispatch.Slot]time.Time, len(wants)), false
	for _, w := range wants {
		at, known := l.wanted[w.Slot]
		if !known {
			at, hasNew = now, true
		}
		since[w.Slot] = at
	}
	satisfied := len(wants) == 0 && len(l.wanted) > 0
	due := len(wants)+len(l.borrowed) > 0 && now.Sub(l.announcedAt) >= announceInterval
	if !hasNew && !satisfied && !due {
		return
	}
	l.wanted, l.announcedAt = since, now
	var announced []*clusterv1.Want
	for _, w := range wants {
		x := &clusterv1.Want{Job: w.Job, Slot: w.Number, Spec: w.Spec, SinceUs: w.SinceUs}
		for _, b := range w.Barred {
			x.Barred = append(x.Barred, &clusterv1.Party{Worker: b.Worker, Group: b.Group})
		}
		announced = append(announced, x)
	}
	held := map[string][]uint64{}
	for _, b := range l.borrowed {
		held[b.lender] = append(held[b.lender], b.loans...)
	}
	for _, p := range l.peers {
		l.send(p, &clusterv1.Borrow{Wants: announced, Loans: held[p]})
	}
}

// giveBack returns loans that are not used, or have been here for long.
func (l *loans) returnUnused(now time.Time) {
	back := map[string][]uint64{}
	for key, b := range l.borrowed {
		idle := int(l.d.matcher.Idle([]byte(key)))
		if idle < len(b.loans) {
			b.lastUsed = now
		}
		if idle == 0 || now.Sub(b.lastUsed) < maxLoanIdle && now.Sub(b.since) < maxLoanAge {
			continue
		}
		n := min(idle, len(b.loans))
		back[b.lender] = append(back[b.lender], b.loans[:n]...)
		l.reduceLoans(key, b.loans[n:])
	}
	for at, ids := range back {
		slices.Sort(ids)
		l.send(at, &clusterv1.GiveBack{Loans: ids})
	}
}

// keep reduces the loans of a borrowed worker to the given ones.
func (l *loans) reduceLoans(key string, loans []uint64) {
	if len(loans) == 0 {
		l.removeBorrowed(key)
		return
	}
	l.borrowed[key].loans = loans
	l.d.matcher.Credits([]byte(key), uint32(len(loans)))
}

// expire ends the loans, announcements and answers that were not renewed in time.
func (l *loans) expire(now time.Time) {
	for id, x := range l.lent {
		if now.After(x.expires) {
			l.withdraw(id)
		}
	}
	for from, w := range l.announced {
		if now.After(w.expires) {
			l.removeAnnouncement(from)
		}
	}
	maps.DeleteFunc(l.eligibleAt, func(_ string, at time.Time) bool { return now.Sub(at) > leaseTime })
}

// forget takes a borrowed worker out: it is given nothing more. What it has it may finish.
func (l *loans) removeBorrowed(key string) {
	delete(l.borrowed, key)
	l.d.host.afar.lent([]byte(key), "")
	l.d.matcher.Gone([]byte(key))
}

// take uses what another process has lent.
func (l *loans) take(from string, m *clusterv1.Lend) {
	now := time.Now()
	for _, job := range m.May {
		l.eligibleAt[job] = now
	}
	for _, key := range m.Gone {
		if b := l.borrowed[string(key)]; b != nil && b.lender == from {
			l.removeBorrowed(string(key))
		}
	}
	if len(m.Ended) > 0 {
		l.dropEnded(from, m.Ended)
	}
	for _, x := range m.Loans {
		key := string(x.Worker)
		if _, here := l.local[key]; here || !slices.Contains(l.peers, from) {
			l.send(from, &clusterv1.GiveBack{Loans: []uint64{x.Id}})
			continue
		}
		b := l.borrowed[key]
		if b == nil || b.lender != from {
			b = &borrowedWorker{lender: from, since: now}
			l.borrowed[key] = b
			l.d.host.afar.lent(x.Worker, from)
		}
		b.loans, b.lastUsed = append(b.loans, x.Id), now
		b.worker = dispatch.Worker{
			Key: x.Worker, Group: x.Group, Tier: x.Tier, MemoryBytes: x.MemoryBytes, ChunkBytes: x.ChunkBytes, MFlops: x.Mflops,
			FuelPerMs: x.FuelPerMs, Credits: uint32(len(b.loans)), SharedData: x.SharedData, Referee: x.Referee,
		}
		l.d.matcher.Ready(b.worker)
	}
}

// dropEnded stops using loans that their lender has ended.
func (l *loans) dropEnded(lender string, ids []uint64) {
	slices.Sort(ids)
	for key, b := range l.borrowed {
		if b.lender == lender {
			l.reduceLoans(key, slices.DeleteFunc(b.loans, func(id uint64) bool {
				_, ended := slices.BinarySearch(ids, id)
				return ended
			}))
		}
	}
}

// foreign begins the names that other processes' slots have in the matcher. No job's id does.
const foreignPrefix = "~"

// want handles an announcement: it renews the sender's loans, and queues its slots in place of those announced before.
func (l *loans) want(from string, m *clusterv1.Borrow) {
	expires := time.Now().Add(leaseTime)
	answer := new(clusterv1.Lend)
	for _, id := range m.Loans {
		if x := l.lent[id]; x != nil && x.borrower == from {
			x.expires = expires
		} else {
			answer.Ended = append(answer.Ended, id)
		}
	}
	var before map[string]bool
	if w := l.announced[from]; w != nil {
		before = w.names
	}
	now := make(map[string]bool, len(m.Wants))
	for _, w := range m.Wants[:min(len(m.Wants), maxAnnounced)] {
		name := fmt.Sprint(foreignPrefix, from, foreignPrefix, w.Job, foreignPrefix, w.Slot)
		now[name] = true
		seek := actors.Seek{Job: name, Spec: w.Spec, Slots: []uint32{0}, SinceUs: w.SinceUs}
		for _, b := range w.Barred {
			seek.Barred = append(seek.Barred, actors.Holder{Worker: b.Worker, Group: b.Group})
		}
		if !before[name] {
			l.d.matcher.Seek(seek)
		}
		if l.d.matcher.Anyone(w.Spec, seek.Barred) && !slices.Contains(answer.May, w.Job) {
			answer.May = append(answer.May, w.Job)
		}
	}
	for name := range before {
		if !now[name] {
			l.d.matcher.Forget(name)
		}
	}
	l.announced[from] = &announcement{now, expires}
	if len(answer.May)+len(answer.Ended) > 0 {
		l.send(from, answer)
	}
}

// forgetWants takes the announced slots of another member out of the queue.
func (l *loans) removeAnnouncement(from string) {
	for _, name := range slices.Sorted(maps.Keys(l.announced[from].names)) {
		l.d.matcher.Forget(name)
	}
	delete(l.announced, from)
}

// lend hands a worker over whom the matcher has given to another process's slot.
func (l *loans) lend(p dispatch.Placement) {
	to, _, _ := strings.Cut(p.Job[len(foreignPrefix):], foreignPrefix)
	delete(l.announced[to].names, p.Job)
	w, here := l.local[string(p.Dispatch.Worker)]
	if !here {
		l.d.matcher.Drop(p.Job)
		return
	}
	l.lastLoanID++
	name := fmt.Sprint(foreignPrefix, "lent", foreignPrefix, l.lastLoanID) // the same slot may be wanted again
	l.d.matcher.Drop(p.Job)
	l.d.matcher.Hold(actors.Hold{Job: name, Holder: actors.Holder{Worker: w.Key, Group: w.Group}})
	l.lent[l.lastLoanID] = &loan{borrower: to, worker: w.Key, job: name, expires: time.Now().Add(leaseTime)}
	l.send(to, &clusterv1.Lend{Loans: []*clusterv1.Loan{{
		Id: l.lastLoanID, Worker: w.Key, Group: w.Group, Tier: w.Tier, MemoryBytes: w.MemoryBytes, ChunkBytes: w.ChunkBytes, Mflops: w.MFlops,
		FuelPerMs: w.FuelPerMs, SharedData: w.SharedData, Referee: w.Referee,
	}}})
}

// back ends loans that were given back.
func (l *loans) back(from string, m *clusterv1.GiveBack) {
	for _, id := range m.Loans {
		if x := l.lent[id]; x != nil && x.borrower == from {
			l.end(id)
		}
	}
}

func (l *loans) end(id uint64) {
	l.d.matcher.Drop(l.lent[id].job)
	delete(l.lent, id)
}

// withdraw ends a loan that was not given back. The worker may still be computing the borrower's task.
func (l *loans) withdraw(id uint64) {
	worker := l.lent[id].worker
	l.end(id)
	l.orphans.add(worker)
}

// returnAll gives back every loan of a worker that the local gateway has reported on. The report changes the worker's entry
// in the matcher, which then no longer matches the loans. If the worker is still at the lender, it is lent again.
func (l *loans) returnAll(worker []byte) {
	if b := l.borrowed[string(worker)]; b != nil {
		l.send(b.lender, &clusterv1.GiveBack{Loans: b.loans})
		l.removeBorrowed(string(worker))
	}
}

// returnOne gives back a loan after an attempt has ended without a result. The worker may have left its lender, and the
// slot would otherwise use up its attempts on it within milliseconds.
func (l *loans) returnOne(worker []byte) {
	if b := l.borrowed[string(worker)]; b != nil {
		l.send(b.lender, &clusterv1.GiveBack{Loans: b.loans[:1]})
		l.reduceLoans(string(worker), b.loans[1:])
	}
}

// leaves tells those who have borrowed a worker that it takes nothing more.
func (l *loans) withdrawWorker(key []byte) {
	told := map[string]bool{}
	for id, x := range l.lent {
		if string(x.worker) != string(key) {
			continue
		}
		if !told[x.borrower] {
			told[x.borrower] = true
			l.send(x.borrower, &clusterv1.Lend{Gone: [][]byte{key}})
		}
		l.withdraw(id)
	}
}

// members takes note of who is there.
func (l *loans) members(now []string) {
	for key, b := range l.borrowed {
		if !slices.Contains(now, b.lender) {
			l.removeBorrowed(key)
		}
	}
	for id, x := range l.lent {
		if !slices.Contains(now, x.borrower) {
			l.withdraw(id)
		}
	}
	for from := range l.announced {
		if !slices.Contains(now, from) {
			l.removeAnnouncement(from)
		}
	}
	l.peers, l.wanted = now, nil
}

// mayElsewhere reports whether a slot that nobody here may have waits for a worker of another process, or for its answer.
func (l *loans) mayElsewhere(s dispatch.Slot) bool {
	if len(l.peers) == 0 {
		return false
	}
	_, may := l.eligibleAt[s.Job]
	since, asked := l.wanted[s]
	return may || !asked || time.Since(since) < leaseTime
}

// owns reports whether a job belongs to a shard of this process.
func (l *loans) owns(job string) bool {
	return l.owned[l.d.host.shardOf(actors.JobAddress(job)).index]
}

// moved forgets the jobs of shards that this process has lost. Their slots end at the new owner, so no Release will come.
func (l *loans) moved(shards []int) {
	for _, i := range shards {
		l.owned[i] = false
	}
	lost := func(job string) bool { return !strings.HasPrefix(job, foreignPrefix) && !l.owns(job) }
	for _, worker := range l.d.matcher.Evict(lost) {
		l.orphans.add(worker)
	}
	maps.DeleteFunc(l.d.jobs, func(id string, _ *openJob) bool { return lost(id) })
	maps.DeleteFunc(l.d.loading, func(id string, _ *loadingJob) bool { return lost(id) })
}

// outdated reports whether a message is about a job of a lost shard. Its entities may finish their work after the loss.
func (l *loans) outdated(message any) bool {
	switch m := message.(type) {
	case actors.Seek:
		return !l.owns(m.Job)
	case actors.Hold:
		return !l.owns(m.Job)
	case *loadingJob:
		return !l.owns(m.job)
	}
	return false
}

// receive handles the messages that are specific to a cluster, and discards outdated ones. It reports whether it has
// dealt with the message.
func (l *loans) receive(ctx actor.Context) bool {
	from := addressOf(ctx.Sender())
	switch m := ctx.Message().(type) {
	case *lendingTick:
		l.turn(time.Now())
	case *membersChanged:
		l.members(m.members)
	case shardTaken:
		l.owned[m] = true
	case *shardsLost:
		l.moved(m.shards)
	case *clusterv1.Borrow:
		l.want(from, m)
	case *clusterv1.Lend:
		l.take(from, m)
	case *clusterv1.GiveBack:
		l.back(from, m)
	default:
		return l.outdated(m)
	}
	return true
}

// see notes what happens to the workers of this process.
func (l *loans) see(message any) {
	switch m := message.(type) {
	case *workerReady:
		l.returnAll(m.worker.Key)
		l.local[string(m.worker.Key)] = m.worker
		l.orphans.adopt(m.worker.Key)
	case *workerCredits:
		l.returnAll(m.key)
		if w, ok := l.local[string(m.key)]; ok && m.n == 0 && w.Credits > 0 {
			l.withdrawWorker(m.key)
		}
	case *workerDrain:
		l.returnAll(m.key)
		if m.on {
			l.withdrawWorker(m.key)
		}
	case *workerGone:
		l.returnAll(m.key)
		delete(l.local, string(m.key))
		l.withdrawWorker(m.key)
	}
}
