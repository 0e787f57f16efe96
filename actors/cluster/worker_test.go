package cluster_test

import "time"

// worker computes one task at a time and keeps its result until an owner has taken it.
type worker struct {
	w          *world
	index      int
	knows      []int // processes whose door it can reach
	gateway    int   // -1: not connected
	session    int
	reserved   time.Duration // since when the door keeps it for somebody; 0: it does not
	job, token int           // 0: idle
	began      time.Duration
	done       bool
}

// connect looks for an open door.
func (wk *worker) connect() {
	w := wk.w
	wk.session++
	session := wk.session
	w.after(w.between(100*time.Millisecond, time.Second), func() {
		if wk.session != session {
			return
		}
		d := w.procs[wk.knows[w.rng.IntN(len(wk.knows))]]
		if !d.up || d.paused || d.yielded && len(wk.knows) > 1 {
			wk.connect()
			return
		}
		wk.gateway, wk.reserved = d.index, 0
		wk.sendResult()
		wk.ping()
	})
}

// ping leaves a door that has been frozen for long.
func (wk *worker) ping() {
	w, session := wk.w, wk.session
	w.after(10*time.Second, func() {
		if wk.session != session {
			return
		}
		if w.procs[wk.gateway].paused {
			wk.gateway = -1
			wk.connect()
			return
		}
		wk.ping()
	})
}

// closeDoor ends the sessions of a process.
func (w *world) closeGateway(p *process) {
	for _, wk := range w.workers {
		if wk.gateway == p.index {
			wk.gateway = -1
			wk.connect()
		}
	}
}

// idle returns a worker at this door that nobody has.
func (p *process) idleWorker() *worker {
	for _, wk := range p.w.workers {
		free := wk.reserved == 0 || p.w.now-wk.reserved > lease
		if wk.gateway == p.index && wk.token == 0 && free {
			return wk
		}
	}
	return nil
}

// take gives the worker a task through its door.
func (wk *worker) startTask(gateway *process, job, token int) {
	w := wk.w
	if wk.gateway != gateway.index || wk.token != 0 {
		return // the owner's deadline finds out
	}
	wk.reserved, wk.job, wk.token, wk.began, wk.done = 0, job, token, w.now, false
	w.measureOverlap(wk)
	duration := w.between(50*time.Millisecond, time.Second)
	if w.rng.IntN(10) == 0 {
		duration = w.between(time.Second, 6*time.Second)
	}
	w.after(duration, func() {
		if wk.token == token {
			wk.done = true
			wk.sendResult()
		}
	})
}

// offer hands the result to the door, which hands it to the job's owner until one takes it.
func (wk *worker) sendResult() {
	w, token, session := wk.w, wk.token, wk.session
	if token == 0 || !wk.done || wk.gateway < 0 {
		return
	}
	gateway := w.procs[wk.gateway]
	try := func() {
		if wk.token != token || wk.session != session {
			return
		}
		ack := func() {
			if wk.token == token {
				wk.token, wk.job, wk.done = 0, 0, false
			}
		}
		owner := w.byNode(gateway.shards[wk.job%w.cfg.Shards].owner.Node)
		switch {
		case owner == gateway:
			gateway.submitResult(wk.job, token, ack)
		case owner != nil:
			job := wk.job
			w.send(gateway, owner, func() { owner.submitResult(job, token, func() { w.send(owner, gateway, ack) }) })
		}
	}
	gateway.after(w.latency(), try)
	w.after(500*time.Millisecond, func() {
		if wk.token == token && wk.session == session {
			wk.sendResult()
		}
	})
}

// computes measures how long two workers work on one slot.
func (w *world) measureOverlap(wk *worker) {
	for _, other := range w.workers {
		if other == wk || other.job != wk.job || other.token == 0 || other.done {
			continue
		}
		from, token, mine := w.now, other.token, wk.token
		var poll func()
		poll = func() {
			if other.token != token || other.done || wk.token != mine || wk.done {
				w.Overlap = max(w.Overlap, w.now-from)
				return
			}
			w.after(50*time.Millisecond, poll)
		}
		poll()
	}
}
