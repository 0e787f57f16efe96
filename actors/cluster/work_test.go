package cluster_test

import (
	"maps"
	"slices"
	"time"

	"github.com/shardy-network/orchestrator/actors/cluster"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const (
	execution       = 10 * time.Second
	noWorkerTimeout = 30 * time.Second // after which a waiting slot is abandoned
	attempts        = 8
	lease           = 2 * time.Second
	release         = time.Second // time for a shard's previous owner to finish
	resume          = time.Second // time for the gateways to confirm the holder of a restored token
)

// shard is a process's view of one shard.
type shard struct {
	epoch    int // number of ShardTaken records read
	owner    cluster.Run
	open     map[int]bool // IDs of open jobs
	taking   bool
	released bool
	closed   bool // released or fenced, so it accepts no requests
}

// A run is the in-memory state of a job in the process that owns it.
type run struct {
	p         *process
	id, shard int
	job       *job // nil until loaded
	busy      bool
	held      bool // whether a gateway has confirmed that the worker holds the token
	asked     time.Duration
	deadline  time.Duration
	seeks     time.Duration // when it started waiting for a worker
	borrowed  time.Duration
}

func sorted[V any](m map[int]V) []V {
	var out []V
	for _, k := range slices.Sorted(maps.Keys(m)) {
		out = append(out, m[k])
	}
	return out
}

func (p *process) ownsShard(n int) bool {
	s := &p.shards[n]
	return s.owner == p.id && s.epoch > 0 && !s.closed
}

// applyWorkRecord applies a record from the work tail.
func (p *process) applyWorkRecord(r record) {
	s := &p.shards[r.shard]
	switch r.kind {
	case taken:
		s.epoch++
		s.owner, s.closed, s.taking = r.by, false, false
		for _, run := range sorted(p.runs) {
			if run.shard == r.shard {
				delete(p.runs, run.id)
			}
		}
		if r.by == p.id {
			if at, ok := p.w.closed[r.shard]; ok {
				p.w.Moves = append(p.w.Moves, p.w.now-at)
				delete(p.w.closed, r.shard)
			}
			for _, id := range slices.Sorted(maps.Keys(s.open)) {
				p.run(id).step()
			}
		}
		return
	case submitted:
		if s.open == nil {
			s.open = map[int]bool{}
		}
		s.open[r.job] = true
	case ended:
		delete(s.open, r.job)
		delete(p.runs, r.job)
		return
	}
	if p.ownsShard(r.shard) && (r.by != p.id || p.runs[r.job] == nil) {
		run := p.run(r.job)
		run.job = nil
		run.step()
	}
}

func (p *process) run(id int) *run {
	r := p.runs[id]
	if r == nil {
		r = &run{p: p, id: id, shard: id % p.w.cfg.Shards}
		p.runs[id] = r
	}
	return r
}

// takeAssignedShards takes the shards that Place assigns to this process and that another process
// still owns.
func (p *process) takeAssignedShards() {
	if p.catchingUp || p.logUnavailableSince != 0 || !p.state.Has(p.id) {
		return
	}
	for n := range p.shards {
		s := &p.shards[n]
		if owner, ok := p.state.Place(n); !ok || owner.Run != p.id || s.owner == p.id || s.taking {
			continue
		}
		s.taking, s.released = true, false
		old, at := p.w.byNode(s.owner.Node), p.w.now
		if s.epoch == 0 || old == nil || old == p || p.w.now-p.peer(s.owner.Node).beat > cluster.Silence {
			p.takeShard(n)
			continue
		}
		p.w.send(p, old, func() { old.release(n, p) })
		p.after(release, func() {
			if s.taking && !s.released && p.w.now >= at+release {
				p.takeShard(n)
			}
		})
	}
}

// release hands a shard over to another process. It waits for pending appends and starts no new
// ones.
func (p *process) release(n int, to *process) {
	s := &p.shards[n]
	if p.ownsShard(n) {
		p.w.closed[n] = p.w.now
	}
	s.closed = true
	var wait func()
	wait = func() {
		for _, r := range p.runs {
			if r.shard == n && r.busy {
				p.after(time.Millisecond, wait)
				return
			}
		}
		p.w.send(p, to, func() {
			if s := &to.shards[n]; s.taking && !s.released {
				s.released = true
				to.takeShard(n)
			}
		})
	}
	wait()
	p.after(3*time.Second, func() { // Reopen the shard if no other process has taken it.
		if s.owner == p.id {
			s.closed = false
		}
	})
}

// Drain shuts the process down gracefully. It leaves the cluster, then waits until other processes
// have taken its shards.
func (p *process) Drain() {
	if !p.up || p.draining {
		return
	}
	if p.state.Has(p.id) {
		if !p.writing && !p.catchingUp {
			p.write(&eventv1.MemberLeft{Who: p.id.Wire()})
		}
		p.after(100*time.Millisecond, p.Drain)
		return
	}
	p.draining = true
	p.w.trace("%s drains", p.node)
	began := p.w.now
	var wait func()
	wait = func() {
		for n := range p.shards {
			if p.shards[n].owner.Node == p.node && p.w.now-began < 10*time.Second {
				p.after(50*time.Millisecond, wait)
				return
			}
		}
		p.w.trace("%s ends", p.node)
		p.up = false
		p.incarnation++
		p.w.closeGateway(p)
	}
	wait()
}

func (p *process) takeShard(n int) {
	s := &p.shards[n]
	p.w.log.append(p, record{id: p.w.nextID(), kind: taken, shard: n}, s.epoch, func(a appendResult) {
		if a != written { // The next tick retries.
			s.taking = false
		}
		p.after(2*time.Second, func() { s.taking = false })
	})
}

// write appends a record of a job. Unless the append is known to have succeeded, the job is
// reloaded.
func (r *run) write(rec record, want int, then func()) {
	p := r.p
	s := &p.shards[r.shard]
	rec.id, rec.job, rec.shard, rec.epoch = p.w.nextID(), r.id, r.shard, s.epoch
	r.busy = true
	epoch := s.epoch
	p.w.log.append(p, rec, want, func(a appendResult) {
		r.busy = false
		switch {
		case a == written:
			then()
		case a == fenced && s.epoch == epoch:
			s.closed = true // until the tail reveals the new owner
		}
		if a != written {
			r.job = nil
		}
		if a == unknown && p.logUnavailableSince == 0 {
			p.logUnavailableSince = p.w.now
		}
	})
}

// step performs the job's next action.
func (r *run) step() {
	p, now := r.p, r.p.w.now
	if r.busy || p.catchingUp || p.logUnavailableSince != 0 || !p.ownsShard(r.shard) || p.runs[r.id] != r {
		return
	}
	j := r.job
	switch {
	case j == nil:
		r.busy = true
		p.w.log.read(p, r.id, func(j *job, ok bool) {
			r.busy, r.job, r.held, r.asked = false, j, false, 0
			if ok && j == nil && !p.shards[r.shard].open[r.id] { // If it is open, the tail has overtaken this read.
				delete(p.runs, r.id)
			}
			if j != nil {
				r.step()
			}
		})
	case j.ends > 0:
		delete(p.runs, r.id)
	case j.returned:
		r.end()
	case j.token != 0:
		r.watch()
	case j.tokens >= attempts:
		p.w.trace("job %d has used its attempts", r.id)
		r.end()
	default:
		// Time spent in a pause or outage does not count.
		if r.seeks == 0 || r.seeks < max(p.awake, p.logAvailableSince) {
			r.seeks = now
		}
		if wk := p.idleWorker(); wk != nil {
			r.dispatch(wk, p)
			return
		}
		if now-r.seeks > noWorkerTimeout {
			p.w.trace("job %d finds no worker", r.id)
			r.end()
			return
		}
		if now-r.seeks >= 50*time.Millisecond && now-r.borrowed >= 250*time.Millisecond {
			r.borrowed = now
			r.borrow()
		}
	}
}

func (r *run) end() {
	r.write(record{kind: ended}, r.job.revs, func() { r.job.ends++ })
}

// watch monitors a live token. It first asks all gateways whether the worker holds the token, and
// then waits for the deadline.
func (r *run) watch() {
	p, w, now := r.p, r.p.w, r.p.w.now
	if !r.held {
		if r.asked == 0 {
			r.asked = now
			for _, q := range w.procs {
				w.send(p, q, func() {
					if wk := w.workers[r.jobOrEmpty().worker]; wk.gateway == q.index && wk.token == r.jobOrEmpty().token && wk.job == r.id {
						w.send(q, p, func() { r.hold() })
					}
				})
			}
		}
		if now-r.asked < resume {
			return
		}
	} else if now < r.deadline {
		return
	}
	token := r.job.token
	r.write(record{kind: stripped, token: token}, r.job.slots, func() {
		r.job.slots++
		r.job.token, r.held, r.asked = 0, false, 0
		r.step()
	})
}

// jobOrEmpty returns the loaded job, or an empty one.
func (r *run) jobOrEmpty() *job {
	if r.job == nil {
		return &job{}
	}
	return r.job
}

func (r *run) hold() {
	if r.held || r.job == nil {
		return
	}
	r.held, r.deadline = true, r.p.w.now+execution
}

func (r *run) dispatch(wk *worker, gateway *process) {
	p, w := r.p, r.p.w
	wk.reserved = w.now
	token := w.nextID()
	at := w.now + p.skew
	r.write(record{kind: dispatched, worker: wk.index, token: token, at: at}, r.job.slots, func() {
		r.job.slots++
		r.job.tokens++
		r.job.token, r.job.worker, r.job.at = token, wk.index, at
		r.held, r.deadline, r.seeks = true, w.now+execution, 0
		deliver := func() { wk.startTask(gateway, r.id, token) }
		if gateway == p {
			deliver()
			return
		}
		w.send(p, gateway, deliver)
	})
}

// borrow asks the other processes for an idle worker.
func (r *run) borrow() {
	p, w := r.p, r.p.w
	for _, q := range w.procs {
		if q == p {
			continue
		}
		w.send(p, q, func() {
			wk := q.idleWorker()
			if wk == nil {
				return
			}
			wk.reserved = w.now
			w.send(q, p, func() {
				if !r.busy && r.job != nil && r.job.token == 0 && !r.job.returned && p.runs[r.id] == r && p.ownsShard(r.shard) && !p.catchingUp {
					r.dispatch(wk, q)
					return
				}
				w.send(p, q, func() { wk.reserved = 0 })
			})
		})
	}
}

// submitResult records a worker's result. It calls ack when the gateway may discard the result.
func (p *process) submitResult(id, token int, ack func()) {
	if !p.ownsShard(id%p.w.cfg.Shards) || p.catchingUp {
		return
	}
	r := p.runs[id]
	if r == nil {
		if !p.shards[id%p.w.cfg.Shards].open[id] {
			ack() // The job has ended.
		}
		return
	}
	switch {
	case r.busy || r.job == nil:
	case r.job.token != token:
		ack()
	default:
		r.write(record{kind: returned, token: token}, r.job.slots, func() {
			r.job.slots++
			r.job.token, r.job.returned = 0, true
			ack()
			r.step()
		})
	}
}

// submit simulates a client. It submits a job to a random process and schedules the next
// submission.
func (w *world) submit() {
	p := w.procs[w.rng.IntN(len(w.procs))]
	w.after(w.cfg.JobsEvery, w.submit)
	if !p.up {
		return
	}
	p.after(w.latency(), func() {
		var own []int
		for n := range p.shards {
			if p.ownsShard(n) {
				own = append(own, n)
			}
		}
		if len(own) == 0 || p.catchingUp || p.logUnavailableSince != 0 || w.last > 0 && w.now > w.last {
			return
		}
		id := w.nextID()*w.cfg.Shards + own[w.rng.IntN(len(own))]
		r := p.run(id)
		r.write(record{kind: submitted}, 0, func() { r.job = &job{id: id, shard: r.shard, revs: 1}; r.step() })
	})
}
