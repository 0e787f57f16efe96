package cluster_test

import (
	"time"

	"github.com/shardy-network/orchestrator/actors/cluster"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

type kind uint8

const (
	member    kind = iota // a fact of cluster-members
	taken                 // ShardTaken
	submitted             // JobSubmitted
	ended                 // TaskVerified or JobDeadLettered
	dispatched
	stripped
	returned
)

// record is one event of the log.
type record struct {
	id     int // of the append, drawn by the writer
	kind   kind
	fact   events.Fact
	by     cluster.Run
	shard  int
	epoch  int // of the writer: how many ShardTaken it knew
	job    int
	worker int
	token  int
	at     time.Duration // the writer's own clock, for deadlines
}

// stream names where a record lies: a job's own facts and those of its slot are two streams.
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
	unknown // no answer came: it may have been written
)

// job is what the log knows of one job and its only slot.
type job struct {
	id, shard    int
	revs, slots  int // records in the two streams
	ends         int
	token        int // the live one; 0: none
	worker       int
	tokens       int
	at           time.Duration // of the dispatch, by the writer's clock
	returned     bool
	deadLettered bool
}

// sharedLog is the log server and the road to it.
type sharedLog struct {
	w            *world
	records      []record
	heads        map[stream]int // how many records a stream has
	jobs         map[int]*job
	ids          map[int]bool
	down         bool
	stalled      time.Duration // answers nothing before this moment, then all in order
	dropReplies  int           // of 1000 appends, how many are written without an answer
	delayAppends int           // of 1000 appends, how many lie in a buffer for up to 5 s
	owners       map[int]cluster.Run
}

func newLog(w *world) *sharedLog {
	return &sharedLog{w: w, heads: map[stream]int{}, jobs: map[int]*job{}, ids: map[int]bool{}, owners: map[int]cluster.Run{}, delayAppends: 2}
}

const appendTimeout = time.Second

// append sends a record to the log. want is how many records its stream should have. The answer arrives in the
// process, or the append times out there.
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
	if w.rng.IntN(1000) < l.delayAppends { // while its writer may be frozen, lost and replaced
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

// commit is the committer: it checks the expected revision and the shard's condition, and writes.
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

// check folds a record into its job and reports what must never be in a log.
func (l *sharedLog) check(r record) {
	w := l.w
	switch r.kind {
	case member:
		who, _ := subjectAndWriter(r.fact)
		w.Facts[events.TypeOf(r.fact)]++
		w.trace("%s: %v", events.TypeOf(r.fact), r.fact)
		switch r.fact.(type) {
		case *eventv1.MemberLost:
			if w.healthy(who) {
				w.Needless++
				w.trace("needless: %v", who)
			}
		case *eventv1.MemberJoined:
			if p := w.byNode(who.Node); w.onJoin != nil && p != nil {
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
			w.violation("job %d: token %d beside live token %d", r.job, r.token, j.token)
		}
		j.token, j.worker, j.at = r.token, r.worker, r.at
		j.tokens++
		w.Attempts++
	case stripped:
		j.token = 0
	case returned:
		if j.token != r.token {
			w.violation("job %d: result of token %d, live is %d", r.job, r.token, j.token)
		}
		j.token, j.returned = 0, true
	}
	w.measureTakeover(r)
}

// read answers with a job as it is in the log; nil: there is none. ok is false when no answer came.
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

// Down takes the log server away, or brings it back: then each process finds it again within its own pause.
func (w *world) Down(down bool) {
	w.log.down = down
	w.trace("log down: %v", down)
	for _, p := range w.procs {
		p.logBack = w.now + w.between(20*time.Millisecond, 1200*time.Millisecond)
	}
}

// Stall makes the log server answer nothing for a while, then everything.
func (w *world) Stall(d time.Duration) { w.log.stalled = w.now + d; w.trace("log stalls for %v", d) }

// Buffer makes so many of 1000 appends arrive up to 5 s late.
func (w *world) Buffer(of1000 int) { w.log.delayAppends = of1000 }

// LoseAnswers makes the log write so many of 1000 appends without an answer.
func (w *world) LoseAnswers(of1000 int) { w.log.dropReplies = of1000 }
