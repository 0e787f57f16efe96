package cluster_test

import "time"

// A worker computes one task at a time, and keeps its result until the job's owner has acknowledged
// it.
type worker struct {
	w          *world
	index      int
	knows      []int // processes whose gateway it can reach
	gateway    int   // index of the process that it is connected to, or -1
	session    int
	reserved   time.Duration // when the gateway reserved it for a job; 0 if it is not reserved
	job, token int           // 0 if idle
	began      time.Duration
	done       bool
}

// connect tries random gateways until one accepts the worker.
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

// ping checks the gateway every 10 s, and reconnects if its process is frozen.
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

// closeGateway ends all worker sessions of a process.
func (w *world) closeGateway(p *process) {
	for _, wk := range w.workers {
		if wk.gateway == p.index {
			wk.gateway = -1
			wk.connect()
		}
	}
}

// idleWorker returns a worker of this process that is neither busy nor reserved, or nil.
func (p *process) idleWorker() *worker {
	for _, wk := range p.w.workers {
		free := wk.reserved == 0 || p.w.now-wk.reserved > lease
		if wk.gateway == p.index && wk.token == 0 && free {
			return wk
		}
	}
	return nil
}

// startTask delivers a task to the worker through its gateway.
func (wk *worker) startTask(gateway *process, job, token int) {
	w := wk.w
	if wk.gateway != gateway.index || wk.token != 0 {
		return // The owner's deadline detects the lost task.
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

// sendResult sends the result through the gateway to the job's owner, and retries until it is
// acknowledged.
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

// measureOverlap measures how long two workers compute the same slot concurrently.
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
