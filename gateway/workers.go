package gateway

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shardy-network/orchestrator/gateway/internal/tasktable"
)

// workerEntry holds all that the gateway knows of one worker key. It exists while the worker has a session or tasks.
type workerEntry struct {
	gw  *Gateway
	key [32]byte

	// mu guards the fields below, and the workState of each session that has registered here. It is held while the
	// table takes a step and its actions are queued.
	mu      sync.Mutex
	table   tasktable.Table
	session atomic.Pointer[session] // nil while the worker is absent; may be read without mu
	listed  bool                    // the entry is in the workerDirectory
	timer   *time.Timer             // calls tick; nil until first needed
	wake    time.Time               // when the timer fires; zero if it is not running
	later   []func()                // see afterUnlock

	reporting map[uint64]reportingTask // by token
}

// afterUnlock makes unlock call f once it has released mu. It is for calls that may block, such as logging.
func (w *workerEntry) afterUnlock(f func()) { w.later = append(w.later, f) }

// unlock releases mu, and drops the entry if nothing is left in it.
func (w *workerEntry) unlock() {
	if w.listed && w.table.Empty() {
		w.listed = false
		w.gw.workers.remove(w.key)
		if w.timer != nil {
			w.timer.Stop()
		}
	}
	later := w.later
	w.later = nil
	w.mu.Unlock()
	for _, f := range later {
		f()
	}
}

// setTimerLocked makes the timer fire no later than the table wants. Firing early is harmless, so a busy worker's timer
// is rarely touched.
func (w *workerEntry) setTimerLocked(now time.Time) {
	wake := w.table.Wake()
	if wake.IsZero() || !w.wake.IsZero() && !wake.Before(w.wake) {
		return
	}
	w.wake = wake
	if w.timer == nil {
		w.timer = time.AfterFunc(wake.Sub(now), w.tick)
		return
	}
	w.timer.Reset(wake.Sub(now))
}

func (w *workerEntry) tick() {
	if w.gw.ctx.Err() != nil {
		return
	}
	resumedAt, graceEnd := w.gw.lastPause()
	w.mu.Lock()
	defer w.unlock()
	w.wake = time.Time{}
	w.step(tasktable.Tick{ResumedAt: resumedAt, GraceEnd: graceEnd, Closing: w.gw.draining.Load()})
}

const tableShards = 64

// workerDirectory maps worker keys to their entries. A shard's lock may be acquired with an entry's lock held.
type workerDirectory struct {
	shards [tableShards]struct {
		mu sync.Mutex
		m  map[[32]byte]*workerEntry // guarded by mu
	}
	// These are the totals over all entries.
	sessions, awaited, lapsed atomic.Int64
}

// find returns a worker's entry. If there is none, it adds the one that create returns, or returns nil if create is
// nil.
func (d *workerDirectory) find(key [32]byte, create func([32]byte) *workerEntry) *workerEntry {
	sh := &d.shards[key[0]%tableShards]
	sh.mu.Lock()
	defer sh.mu.Unlock()
	w := sh.m[key]
	if w == nil && create != nil {
		if sh.m == nil {
			sh.m = make(map[[32]byte]*workerEntry)
		}
		w = create(key)
		sh.m[key] = w
	}
	return w
}

func (d *workerDirectory) remove(key [32]byte) {
	sh := &d.shards[key[0]%tableShards]
	sh.mu.Lock()
	defer sh.mu.Unlock()
	delete(sh.m, key)
}

// lockWorker returns a worker's entry with its lock held, and creates the entry if necessary. The caller must call
// unlock.
func (g *Gateway) lockWorker(key [32]byte) *workerEntry {
	for {
		w := g.workers.find(key, g.newWorkerEntry)
		w.mu.Lock()
		if w.listed { // Otherwise it was dropped while this call waited for the lock.
			return w
		}
		w.mu.Unlock()
	}
}

func (g *Gateway) newWorkerEntry(key [32]byte) *workerEntry {
	w := &workerEntry{gw: g, key: key, listed: true}
	w.table.Config = tasktable.Config{MaxOutput: g.cfg.MaxOutput, Margin: g.cfg.SettleTimeout}
	return w
}

// stepWorker applies an event to a worker's table.
func (g *Gateway) stepWorker(key [32]byte, e tasktable.Event) {
	w := g.lockWorker(key)
	defer w.unlock()
	w.step(e)
}

// session returns a worker's session, or nil.
func (d *workerDirectory) session(key []byte) *session {
	if w := d.find([32]byte(key), nil); w != nil {
		return w.session.Load()
	}
	return nil
}

// eachInShard calls f for each entry of one shard, without holding any lock.
func (d *workerDirectory) eachInShard(shard int, scratch []*workerEntry, f func(*workerEntry)) []*workerEntry {
	sh := &d.shards[shard]
	scratch = scratch[:0]
	sh.mu.Lock()
	for _, w := range sh.m {
		scratch = append(scratch, w)
	}
	sh.mu.Unlock()
	for i, w := range scratch {
		f(w)
		scratch[i] = nil
	}
	return scratch
}

func (d *workerDirectory) each(f func(*workerEntry)) {
	var scratch []*workerEntry
	for i := range tableShards {
		scratch = d.eachInShard(i, scratch, f)
	}
}

// eachLocked calls f for each entry, with the entry's lock held.
func (d *workerDirectory) eachLocked(f func(*workerEntry)) {
	d.each(func(w *workerEntry) {
		w.mu.Lock()
		defer w.unlock()
		f(w)
	})
}

// eachSession calls f for each session, without holding any lock.
func (d *workerDirectory) eachSession(f func(*session)) {
	d.each(func(w *workerEntry) {
		if s := w.session.Load(); s != nil {
			f(s)
		}
	})
}

// maxLapsedTasks limits the lapsed tasks of all workers. The result of a task that has been forgotten is stale.
const maxLapsedTasks = 1 << 16

// trimLapsed forgets the oldest lapsed tasks if there are more than limit. It visits all workers, so it leaves space
// for many new ones.
func (d *workerDirectory) trimLapsed(limit int) {
	if d.lapsed.Load() <= int64(limit) {
		return
	}
	var times []time.Time
	d.eachLocked(func(w *workerEntry) { times = w.table.AppendLapseTimes(times) })
	excess := len(times) - limit*7/8
	if excess <= 0 {
		return
	}
	slices.SortFunc(times, time.Time.Compare)
	d.eachLocked(func(w *workerEntry) { w.step(tasktable.Forget{Until: times[excess-1]}) })
}
