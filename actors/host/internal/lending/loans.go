// Package lending lets the slots of one cluster member use the workers of another.
//
// A member announces the slots for which it has no idle worker. The other members queue those slots with their own, and
// lend one credit of a worker when such a slot reaches the head of the queue. A task on a lent credit costs several
// messages, so members with similar backlogs keep their workers to themselves: another member's slot counts as younger
// than it is (localPreference), and every loan ends after maxLoanAge. Only the lender knows how the tenants have shared
// its workers, so the borrower uses a loan for its own slots until then, whatever the other members have announced.
//
// A segment's slot may wait for one particular worker. Only the member that has this worker queues the slot, and it
// confirms after each announcement that the wait is still worthwhile.
//
// Messages between members can be lost, and members can disagree about the membership. A loan is therefore a lease. The
// borrower lists its loans in every announcement. The lender ends the loans that are not listed in time, and replies
// with the IDs of any listed loans that have ended.
package lending

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/dispatch"
	clusterv1 "github.com/shardy-network/orchestrator/proto/shardy/cluster/v1"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Host is the part of the host that Loans uses. Its methods must not block.
type Host interface {
	// Send sends a message to the dispatcher of another member. The message may be lost.
	Send(member string, message any)
	// ShardOfJob returns the index of a job's shard.
	ShardOfJob(job string) int
	// SetLender records the member to which a borrowed worker's tasks must be sent. An empty member removes the record.
	SetLender(worker []byte, member string)
	// IsMember reports whether a worker is a member of a pool, as far as this process knows.
	IsMember(pool string, worker []byte) bool
}

// Loans is one member's state as a borrower and as a lender. It changes the dispatcher's matcher directly, so only the
// dispatcher's actor may use it.
type Loans struct {
	host    Host
	matcher *dispatch.Matcher
	local   map[string]dispatch.Worker // by key: the workers connected to this process, as WorkerReady reported them
	owned   []bool                     // by shard; updated in the order of the dispatcher's mailbox
	orphans orphans

	// These fields hold this member's state as a borrower.
	peers    []string
	borrowed map[string]*borrowedWorker // by worker
	// wanted holds the waiting slots that were announced to the other members, with the time of their
	// first announcement.
	wanted      map[dispatch.Slot]time.Time
	announcedAt time.Time // the time of the latest announcement
	// eligibleAt holds, by job ID, the time at which another member last reported that one of its
	// workers is eligible for the job.
	eligibleAt map[string]time.Time
	// servedAt holds, by pool, the time at which another member last reported that it has workers for the pool.
	servedAt map[string]time.Time

	// These fields hold this member's state as a lender.
	lastLoanID uint64
	lent       map[uint64]*loan
	announced  map[string]*announcement // by member
}

// A borrowedWorker is a worker of another member, of which this process has borrowed some credits.
type borrowedWorker struct {
	worker  dispatch.Worker
	lender  string
	loans   []uint64
	since   time.Time // when it was first borrowed, or when overdue was last set
	overdue int       // how many of the oldest loans are returned as soon as they are idle
}

// A loan is one credit of a local worker that another member may use.
type loan struct {
	borrower string
	worker   []byte
	job      string // the ID of a placeholder job in the matcher, which occupies the lent credit
	expires  time.Time
}

// An announcement holds the waiting slots for which another member last requested workers. Each
// slot is a placeholder job in the local matcher, and barred holds the workers that must not take
// it, by the ID of that job.
type announcement struct {
	barred  map[string][]actors.Holder
	classes []*clusterv1.WorkerClass // the member's workers
	named   bool                     // the placeholders name their modules; see specOf
	expires time.Time
}

// The intervals and limits of lending. TickInterval is the interval at which Tick must be called.
const (
	TickInterval = 50 * time.Millisecond
	// Between announcements, while the member has waiting slots, loans or workers.
	announceInterval = 500 * time.Millisecond
	// leaseTime is how long a loan, an announcement of waiting slots, or a report of an eligible
	// worker stays valid without renewal.
	leaseTime = 3 * time.Second
	// maxLoanAge is the age after which a loan is returned as soon as it is idle, so that the
	// lender can decide again. It is shorter than localPreference, because a longer loan could
	// reverse the imbalance that caused it, and members would then take turns borrowing.
	maxLoanAge   = 2 * time.Second
	maxAnnounced = 64
	// maxContinuations is higher, because a loan for one such slot is of no use to the others.
	maxContinuations = 1024
	// localPreference is how much longer than a local slot another member's slot must have waited to
	// come first.
	localPreference = 3 * time.Second
)

// New returns the loans of a member that owns none of the shards yet. held is host.Cluster.Held, and may be nil.
func New(host Host, matcher *dispatch.Matcher, shards int, held func(worker []byte) uint32) *Loans {
	return &Loans{
		host:       host,
		matcher:    matcher,
		local:      map[string]dispatch.Worker{},
		owned:      make([]bool, shards),
		orphans:    newOrphans(matcher, held),
		borrowed:   map[string]*borrowedWorker{},
		eligibleAt: map[string]time.Time{},
		lent:       map[uint64]*loan{},
		announced:  map[string]*announcement{},
		servedAt:   map[string]time.Time{},
	}
}

// Tick returns idle loans, ends those that were not renewed, frees the credits of orphaned tasks
// that have finished, and announces the waiting slots to the other members.
func (l *Loans) Tick(now time.Time) {
	wants := slices.DeleteFunc(l.matcher.Wanting(maxAnnounced), func(w dispatch.Want) bool { return IsForeign(w.Job) })
	l.returnIdle(now)
	l.expire(now)
	l.orphans.release()
	l.updateClasses()
	l.announce(now, append(wants, l.matcher.AskElsewhere(maxContinuations)...))
}

// announce sends the slots that wait here to the other members, and renews the loans that this
// process holds.
func (l *Loans) announce(now time.Time, wants []dispatch.Want) {
	if len(l.peers) == 0 {
		return
	}
	since := make(map[dispatch.Slot]time.Time, len(wants))
	hasNew := false
	for _, w := range wants {
		at, known := l.wanted[w.Slot]
		if !known {
			at, hasNew = now, true
		}
		since[w.Slot] = at
	}
	satisfied := len(wants) == 0 && len(l.wanted) > 0
	due := len(wants)+len(l.borrowed)+len(l.local) > 0 && now.Sub(l.announcedAt) >= announceInterval
	if !hasNew && !satisfied && !due {
		return
	}
	l.wanted = since
	l.announcedAt = now
	var announced, continuations []*clusterv1.Want
	for _, w := range wants {
		x := &clusterv1.Want{Job: w.Job, Slot: w.Number, Spec: w.Spec, SinceUs: w.SinceUs, Module: w.Module}
		for _, b := range w.Barred {
			x.Barred = append(x.Barred, &clusterv1.Party{Worker: b.Worker, Group: b.Group})
		}
		if w.Spec.Segment != nil {
			continuations = append(continuations, x)
		} else {
			announced = append(announced, x)
		}
	}
	held := map[string][]uint64{}
	for _, b := range l.borrowed {
		held[b.lender] = append(held[b.lender], b.loans...)
	}
	classes := l.localClasses()
	for _, p := range l.peers {
		l.host.Send(p, &clusterv1.Borrow{Wants: announced, Continuations: continuations, Loans: held[p], Classes: classes})
	}
}

// returnIdle returns the loans that no slot uses, because another member may be waiting for them. It also marks the
// loans of workers that were borrowed for maxLoanAge as overdue.
func (l *Loans) returnIdle(now time.Time) {
	back := map[string][]uint64{}
	for key, b := range l.borrowed {
		if now.Sub(b.since) >= maxLoanAge {
			b.since = now
			b.overdue = len(b.loans)
		}
		n := int(l.matcher.Idle([]byte(key)))
		if l.matcher.HeldBack([]byte(key)) { // Its rest ends early only if the matcher has time to see that it is needed.
			n = min(n, b.overdue)
		}
		if n == 0 {
			continue
		}
		back[b.lender] = append(back[b.lender], b.loans[:n]...)
		l.reduceLoans(key, b.loans[n:])
	}
	for at, ids := range back {
		slices.Sort(ids)
		l.host.Send(at, &clusterv1.GiveBack{Loans: ids})
	}
}

// reduceLoans keeps only the given loans of a borrowed worker, and lowers the worker's credits in
// the matcher to match.
func (l *Loans) reduceLoans(key string, loans []uint64) {
	if len(loans) == 0 {
		l.removeBorrowed(key)
		return
	}
	b := l.borrowed[key]
	b.loans, b.overdue = loans, max(b.overdue-(len(b.loans)-len(loans)), 0)
	l.matcher.Credits([]byte(key), uint32(len(loans)))
}

// expire ends the loans, announcements and eligibility reports that were not renewed in time.
func (l *Loans) expire(now time.Time) {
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
	for pool, at := range l.servedAt {
		if now.Sub(at) > leaseTime {
			delete(l.servedAt, pool)
			l.matcher.SetServedElsewhere(pool, false)
		}
	}
}

// removeBorrowed stops dispatching to a borrowed worker. The worker may finish the tasks that it
// has.
func (l *Loans) removeBorrowed(key string) {
	delete(l.borrowed, key)
	l.host.SetLender([]byte(key), "")
	l.matcher.Gone([]byte(key))
}

// HandleLend processes a message from a lender: it makes new loans available to the matcher, and
// drops those that have ended.
func (l *Loans) HandleLend(from string, m *clusterv1.Lend) {
	now := time.Now()
	for _, job := range m.May {
		l.eligibleAt[job] = now
	}
	for _, w := range m.Continued {
		l.matcher.FoundElsewhere(dispatch.Slot{Job: w.Job, Number: w.Slot})
	}
	for _, pool := range m.ServedPools {
		l.servedAt[pool] = now
		l.matcher.SetServedElsewhere(pool, true)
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
		if _, here := l.local[key]; here || !slices.Contains(l.peers, from) ||
			x.Pool != "" && !l.host.IsMember(x.Pool, x.Worker) {
			l.host.Send(from, &clusterv1.GiveBack{Loans: []uint64{x.Id}})
			continue
		}
		b := l.borrowed[key]
		if b == nil || b.lender != from {
			b = &borrowedWorker{lender: from, since: now}
			l.borrowed[key] = b
			l.host.SetLender(x.Worker, from)
		}
		b.loans = append(b.loans, x.Id)
		b.worker = workerOf(x)
		b.worker.Borrowed = true
		b.worker.Credits = uint32(len(b.loans))
		l.matcher.Ready(b.worker)
	}
}

// dropEnded stops using loans that their lender has ended.
func (l *Loans) dropEnded(lender string, ids []uint64) {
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

// foreignPrefix begins the IDs of the placeholder jobs that represent other members' slots, lent
// credits and orphaned tasks in the matcher. No real job ID begins with it.
const foreignPrefix = "~"

// IsForeign reports whether a job name in the matcher stands for a slot of another member.
func IsForeign(job string) bool { return strings.HasPrefix(job, foreignPrefix) }

// ShardTaken records that this process owns a shard.
func (l *Loans) ShardTaken(shard int) { l.owned[shard] = true }

// HandleBorrow processes another member's list of its waiting slots and of the loans that it holds.
// It renews those loans, and queues the slots in place of those that the member announced before.
func (l *Loans) HandleBorrow(from string, m *clusterv1.Borrow) {
	expires := time.Now().Add(leaseTime)
	answer := new(clusterv1.Lend)
	for _, id := range m.Loans {
		if x := l.lent[id]; x != nil && x.borrower == from {
			x.expires = expires
		} else {
			answer.Ended = append(answer.Ended, id)
		}
	}
	var before map[string][]actors.Holder
	named := l.matcher.NeedsPortability()
	stale := false
	if w := l.announced[from]; w != nil {
		before = w.barred
		stale = w.named != named
	}
	barred := make(map[string][]actors.Holder, len(m.Wants))
	lacking := map[string]bool{} // the pools of the slots for which no worker is eligible
	for _, w := range m.Wants[:min(len(m.Wants), maxAnnounced)] {
		name := fmt.Sprint(foreignPrefix, from, foreignPrefix, w.Job, foreignPrefix, w.Slot)
		spec := l.specOf(w)
		seek := actors.Seek{Job: name, Spec: spec, Slots: []uint32{0}, SinceUs: w.SinceUs + localPreference.Microseconds()}
		for _, b := range w.Barred {
			seek.Barred = append(seek.Barred, actors.Holder{Worker: b.Worker, Group: b.Group})
		}
		barred[name] = seek.Barred
		if old, queued := before[name]; !queued || stale || !slices.EqualFunc(old, seek.Barred, sameParty) {
			l.matcher.Forget(name) // Seek only adds to a job's barred workers.
			l.matcher.SeekForeign(seek)
		}
		if !l.matcher.Anyone(spec, seek.Barred) {
			lacking[w.Spec.GetPool()] = true
		} else if !slices.Contains(answer.May, w.Job) {
			answer.May = append(answer.May, w.Job)
		}
	}
	answer.Continued = l.queueContinuations(from, m.Continuations, before, barred)
	answer.ServedPools = slices.DeleteFunc(slices.Sorted(maps.Keys(lacking)), func(pool string) bool {
		return !l.matcher.Serves(pool)
	})
	for name := range before {
		if _, waiting := barred[name]; !waiting {
			l.matcher.Forget(name)
		}
	}
	l.announced[from] = &announcement{barred: barred, classes: m.Classes, expires: expires, named: named}
	if len(answer.May)+len(answer.Ended)+len(answer.ServedPools)+len(answer.Continued) > 0 {
		l.host.Send(from, answer)
	}
}

// queueContinuations queues the slots that wait for a local worker, and adds their placeholders to queued. It returns
// those that the matcher has not given up.
func (l *Loans) queueContinuations(
	from string, wants []*clusterv1.Want, before, queued map[string][]actors.Holder,
) (continued []*clusterv1.Want) {
	for _, w := range wants[:min(len(wants), maxContinuations)] {
		workers := w.Spec.GetSegment().GetWorkers()
		if len(workers) != 1 || l.local[string(workers[0].GetWorker())].Key == nil {
			continue
		}
		name := fmt.Sprintf("%[1]s%[2]s%[1]s%[3]s%[1]s%[4]x", foreignPrefix, from, w.Job, workers[0].Worker)
		queued[name] = nil
		if _, known := before[name]; !known {
			l.matcher.SeekForeign(actors.Seek{Job: name, Spec: l.specOf(w), Slots: []uint32{0}, SinceUs: w.SinceUs})
		}
		if l.matcher.Continues(name) {
			continued = append(continued, &clusterv1.Want{Job: w.Job, Slot: w.Slot})
		}
	}
	return continued
}

func sameParty(a, b actors.Holder) bool { return bytes.Equal(a.Worker, b.Worker) && a.Group == b.Group }

// removeAnnouncement removes the announced slots of another member from the matcher.
func (l *Loans) removeAnnouncement(from string) {
	for _, name := range slices.Sorted(maps.Keys(l.announced[from].barred)) {
		l.matcher.Forget(name)
	}
	delete(l.announced, from)
}

// Lend lends one credit of the worker that the matcher has chosen for another member's slot.
func (l *Loans) Lend(p dispatch.Placement) {
	to, _, _ := strings.Cut(p.Job[len(foreignPrefix):], foreignPrefix)
	delete(l.announced[to].barred, p.Job)
	w := l.local[string(p.Dispatch.Worker)] // The matcher gives such a slot no borrowed worker.
	l.lastLoanID++
	// The lent credit gets a placeholder job of its own, because the slot may be announced again
	// under the ID p.Job.
	name := fmt.Sprint(foreignPrefix, "lent", foreignPrefix, l.lastLoanID)
	charged := &eventv1.JobSpec{Tenant: l.matcher.Tenant(p.Job)} // The loan counts towards the share of the slot's tenant.
	l.matcher.Drop(p.Job)
	l.matcher.Hold(actors.Hold{Job: name, Spec: charged, Holder: actors.Holder{Worker: w.Key, Group: w.Group}})
	l.lent[l.lastLoanID] = &loan{borrower: to, worker: w.Key, job: name, expires: time.Now().Add(leaseTime)}
	l.host.Send(to, &clusterv1.Lend{Loans: []*clusterv1.Loan{loanOf(l.lastLoanID, w)}})
}

// HandleGiveBack ends the loans that a borrower has returned.
func (l *Loans) HandleGiveBack(from string, m *clusterv1.GiveBack) {
	for _, id := range m.Loans {
		if x := l.lent[id]; x != nil && x.borrower == from {
			l.end(id)
		}
	}
}

func (l *Loans) end(id uint64) {
	l.matcher.Drop(l.lent[id].job)
	delete(l.lent, id)
}

// withdraw ends a loan that the borrower has not returned. The worker may still be computing the
// borrower's task, so that task keeps using a credit as an orphan.
func (l *Loans) withdraw(id uint64) {
	worker := l.lent[id].worker
	l.end(id)
	l.orphans.add(worker)
}

// returnAll returns every loan of a borrowed worker to its lender. It is called when the local
// gateway reports a change of the same worker, because that report overwrites the worker's entry in
// the matcher, which then no longer reflects the loans. If the worker is still connected to the
// lender, it can be lent again.
func (l *Loans) returnAll(worker []byte) {
	if b := l.borrowed[string(worker)]; b != nil {
		l.host.Send(b.lender, &clusterv1.GiveBack{Loans: b.loans})
		l.removeBorrowed(string(worker))
	}
}

// AttemptEnded must be called when an attempt has freed a credit of its worker. If the worker is
// borrowed, it returns a loan that is overdue, which a backlog would otherwise never leave idle. It
// keeps the loan while a slot that was drawn for the worker waits.
//
// It also returns a loan if the attempt had no result. The worker may have disconnected from its
// lender. If the loan were kept, the slot could be dispatched to that worker again and again, and
// use up its attempts within milliseconds.
func (l *Loans) AttemptEnded(r actors.Release) {
	if b := l.borrowed[string(r.Holder.Worker)]; b != nil &&
		(!r.Returned || b.overdue > 0 && !l.matcher.Awaited(r.Holder.Worker)) {
		l.returnOne(r.Holder.Worker)
	}
}

// returnOne returns the oldest loan of a worker, if it is borrowed.
func (l *Loans) returnOne(worker []byte) {
	if b := l.borrowed[string(worker)]; b != nil {
		l.host.Send(b.lender, &clusterv1.GiveBack{Loans: b.loans[:1]})
		l.reduceLoans(string(worker), b.loans[1:])
	}
}

// withdrawWorker ends all loans of a local worker that accepts no more tasks, and notifies the
// borrowers.
func (l *Loans) withdrawWorker(key []byte) {
	notified := map[string]bool{}
	for id, x := range l.lent {
		if string(x.worker) != string(key) {
			continue
		}
		if !notified[x.borrower] {
			notified[x.borrower] = true
			l.host.Send(x.borrower, &clusterv1.Lend{Gone: [][]byte{key}})
		}
		l.withdraw(id)
	}
}

// SetMembers replaces the list of other members, and ends the loans and announcements of those that
// have left.
func (l *Loans) SetMembers(members []string) {
	for key, b := range l.borrowed {
		if !slices.Contains(members, b.lender) {
			l.removeBorrowed(key)
		}
	}
	for id, x := range l.lent {
		if !slices.Contains(members, x.borrower) {
			l.withdraw(id)
		}
	}
	for from := range l.announced {
		if !slices.Contains(members, from) {
			l.removeAnnouncement(from)
		}
	}
	l.peers = members
	l.wanted = nil
}

// MayBeServed reports whether a slot without an eligible local worker should keep waiting: another
// member has an eligible worker, or has not had time to say so.
func (l *Loans) MayBeServed(s dispatch.Slot) bool {
	if len(l.peers) == 0 {
		return false
	}
	_, may := l.eligibleAt[s.Job]
	since, asked := l.wanted[s]
	return may || !asked || time.Since(since) < leaseTime
}

// Owns reports whether a job belongs to a shard of this process.
func (l *Loans) Owns(job string) bool {
	return l.owned[l.host.ShardOfJob(job)]
}

// ShardsLost removes the jobs of lost shards from the matcher. Their attempts end at the new owner,
// so no Release will arrive for them. The tasks that local workers still run keep using their
// credits; see the type orphans.
func (l *Loans) ShardsLost(shards []int) {
	for _, i := range shards {
		l.owned[i] = false
	}
	lost := func(job string) bool { return !IsForeign(job) && !l.Owns(job) }
	for _, worker := range l.matcher.Evict(lost) {
		l.orphans.add(worker)
	}
}

// WorkerReady must be called when a worker has connected to this process, or has changed.
func (l *Loans) WorkerReady(w dispatch.Worker) {
	l.returnAll(w.Key)
	l.local[string(w.Key)] = w
	l.orphans.adopt(w.Key)
}

// WorkerCredits must be called when a local worker changes its credits.
func (l *Loans) WorkerCredits(key []byte, n uint32) {
	l.returnAll(key)
	if w, ok := l.local[string(key)]; ok && n == 0 && w.Credits > 0 {
		l.withdrawWorker(key)
	}
}

// WorkerDrain must be called when a local worker starts or stops draining.
func (l *Loans) WorkerDrain(key []byte, on bool) {
	l.returnAll(key)
	if on {
		l.withdrawWorker(key)
	}
}

// WorkerGone must be called when the session of a local worker has ended.
func (l *Loans) WorkerGone(key []byte) {
	l.returnAll(key)
	delete(l.local, string(key))
	l.withdrawWorker(key)
}
