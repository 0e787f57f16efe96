package cluster_test

import (
	"time"

	"github.com/shardy-network/orchestrator/actors/cluster"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

type kind uint8

const (
	member    kind = iota // a membership fact
	taken                 // ShardTaken
	submitted             // JobSubmitted
	ended                 // TaskVerified or JobDeadLettered
	dispatched
	stripped
	returned
)

// A record is one event in the simulated log.
type record struct {
	id     int // append ID, chosen by the writer
	kind   kind
	fact   events.Fact
	by     cluster.Run
	shard  int
	epoch  int // number of ShardTaken records that the writer had read
	job    int
	worker int
	token  int
	at     time.Duration // time on the writer's clock, for deadlines
}

// A stream identifies the stream of a record. A job and its slot have separate streams.
type stream struct {
	kind kind // member, taken, submitted or dispatched
	n    int
}

func (r record) stream() stream {
	switch r.kind {
	case member:
		return stream{}
	case taken:
		return stream{taken, r.shard}
	case submitted, ended:
		return stream{submitted, r.job}
	default:
		return stream{dispatched, r.job}
	}
}

type appendResult uint8

const (
	written appendResult = iota
	conflict
	fenced
	unknown // No reply arrived; the record may have been written.
)

// job is the state of a job and its only slot, according to the log.
type job struct {
	id, shard    int
	revs, slots  int // number of records in the job's stream and in the slot's
	ends         int
	token        int // the live fencing token, or 0
	worker       int
	tokens       int
	at           time.Duration // dispatch time, on the writer's clock
	returned     bool
	deadLettered bool
}

// sharedLog simulates the log server and the network path to it.
type sharedLog struct {
	w            *world
	records      []record
	heads        map[stream]int // number of records in each stream
	jobs         map[int]*job
	ids          map[int]bool
	down         bool
	stalled      time.Duration // requests are held until this time, then served in order
	dropReplies  int           // appends per 1000 that are written without a reply
	delayAppends int           // appends per 1000 that are delayed by up to 5 s
	owners       map[int]cluster.Run
}

func newLog(w *world) *sharedLog {
	return &sharedLog{w: w, heads: map[stream]int{}, jobs: map[int]*job{}, ids: map[int]bool{}, owners: map[int]cluster.Run{}, delayAppends: 2}
}

const appendTimeout = time.Second

// append sends a record to the log; want is the expected number of records in its stream. It calls
// then in the process with the reply, or with unknown after a timeout.
func (l *sharedLog) append(p *process, r record, want int, then func(appendResult)) {
	w, done := l.w, false
	r.by = p.id
	answerTo := func(d time.Duration, a appendResult) {
		w.push(&event{at: w.now + d, proc: p, incarnation: p.incarnation, fn: func() {
			if !done {
				done = true
				then(a)
			}
		}})
	}
	answerTo(appendTimeout, unknown)
	if !p.reachesLog() {
		return
	}
	delay := w.latency() + max(0, l.stalled-w.now)
	if w.rng.IntN(1000) < l.delayAppends { // Meanwhile the writer may be frozen, declared lost and replaced.
		delay += w.between(0, 5*time.Second)
	}
	w.after(delay, func() {
		if l.down {
			return
		}
		a := l.commit(r, want)
		if w.rng.IntN(1000) >= l.dropReplies {
			answerTo(w.latency(), a)
		}
	})
}

// commit checks the expected revision and the shard's epoch, and writes the record.
func (l *sharedLog) commit(r record, want int) appendResult {
	s := r.stream()
	switch {
	case l.ids[r.id]:
		return written
	case l.w.cfg.Conditions && s.kind > taken && l.heads[stream{taken, r.shard}] != r.epoch:
		l.w.Late++
		return fenced
	case l.heads[s] != want:
		return conflict
	}
	l.ids[r.id] = true
	l.heads[s]++
	l.records = append(l.records, r)
	l.check(r)
	for _, p := range l.w.procs {
		p.wake()
	}
	return written
}

// check applies a record to its job and reports violations of the log's invariants.
func (l *sharedLog) check(r record) {
	w := l.w
	switch r.kind {
	case member:
		subject, _ := subjectAndWriter(r.fact)
		w.Facts[events.TypeOf(r.fact)]++
		w.trace("%s: %v", events.TypeOf(r.fact), r.fact)
		switch r.fact.(type) {
		case *eventv1.MemberLost:
			if w.healthy(subject) {
				w.Needless++
				w.trace("healthy member declared lost: %v", subject)
			}
		case *eventv1.MemberJoined:
			if p := w.byNode(subject.Node); w.onJoin != nil && p != nil {
				w.onJoin(p)
			}
		}
		if w.quiet {
			w.violation("%s: %v", events.TypeOf(r.fact), r.fact)
		}
		return
	case taken:
		w.Taken++
		l.owners[r.shard] = r.by
		w.measureTakeover(r)
		return
	case submitted:
		l.jobs[r.job] = &job{id: r.job, shard: r.shard}
		w.Jobs++
	}
	j := l.jobs[r.job]
	if r.stream().kind == submitted {
		j.revs++
	} else {
		j.slots++
	}
	if r.by != l.owners[r.shard] {
		w.Zombie++
		if w.cfg.Conditions {
			w.violation("job %d: written by %v, the owner is %v", r.job, r.by, l.owners[r.shard])
		}
	}
	switch r.kind {
	case ended:
		if j.ends++; j.ends > 1 {
			w.violation("job %d ended twice", r.job)
		}
		j.deadLettered = !j.returned
	case dispatched:
		if j.token != 0 || j.returned {
			w.violation("job %d: token %d was issued while token %d is live", r.job, r.token, j.token)
		}
		j.token, j.worker, j.at = r.token, r.worker, r.at
		j.tokens++
		w.Attempts++
	case stripped:
		j.token = 0
	case returned:
		if j.token != r.token {
			w.violation("job %d: result has token %d, but the live token is %d", r.job, r.token, j.token)
		}
		j.token, j.returned = 0, true
	}
	w.measureTakeover(r)
}

// read calls then with the job's state in the log, or with nil if the job does not exist. If no
// reply arrives, ok is false.
func (l *sharedLog) read(p *process, id int, then func(j *job, ok bool)) {
	w, done := l.w, false
	answerTo := func(d time.Duration, j *job, ok bool) {
		w.push(&event{at: w.now + d, proc: p, incarnation: p.incarnation, fn: func() {
			if !done {
				done = true
				then(j, ok)
			}
		}})
	}
	answerTo(appendTimeout, nil, false)
	if !p.reachesLog() {
		return
	}
	w.after(w.latency()+max(0, l.stalled-w.now), func() {
		if l.down {
			return
		}
		if j := l.jobs[id]; j != nil {
			c := *j
			answerTo(w.latency(), &c, true)
			return
		}
		answerTo(w.latency(), nil, true)
	})
}

// Down stops or restarts the log server. After a restart, each process reconnects after a random
// delay.
func (w *world) Down(down bool) {
	w.log.down = down
	w.trace("log down: %v", down)
	for _, p := range w.procs {
		p.logBack = w.now + w.between(20*time.Millisecond, 1200*time.Millisecond)
	}
}

// Stall makes the log server hold all requests for the duration d.
func (w *world) Stall(d time.Duration) { w.log.stalled = w.now + d; w.trace("log stalls for %v", d) }

// Buffer sets how many of 1000 appends are delayed by up to 5 s.
func (w *world) Buffer(of1000 int) { w.log.delayAppends = of1000 }

// LoseAnswers sets how many of 1000 appends are written without a reply.
func (w *world) LoseAnswers(of1000 int) { w.log.dropReplies = of1000 }
