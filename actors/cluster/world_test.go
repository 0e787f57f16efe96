package cluster_test

import (
	"container/heap"
	"fmt"
	"math/rand/v2"
	"time"
)

// config configures one simulation.
type config struct {
	Seed       uint64
	Procs      int
	Workers    int           // spread over the processes, unless OneGateway is set
	OneGateway bool          // all workers connect to the last process
	Together   bool          // all processes start at once, instead of one per second
	Twin       bool          // the last process has the node name of the first
	Skew       time.Duration // maximum offset of a wall clock
	Shards     int           // default 32
	Conditions bool          // the log can make an append conditional on the latest ShardTaken
	JobsEvery  time.Duration // interval between submissions; 0 for no jobs
	Trace      func(string)
}

// A world is one simulation of processes, workers, links and a log in virtual time, with fault
// injection. It is single-threaded, and deterministic for a given seed.
type world struct {
	cfg     config
	now     time.Duration
	queue   eventQueue
	seq     int
	rng     *rand.Rand
	log     *sharedLog
	procs   []*process
	workers []*worker
	cut     map[[2]int]bool // directed links on which messages are lost
	runs    int
	closed  map[int]time.Duration // when a shard was released
	quiet   bool                  // whether membership facts are forbidden
	orphans map[int]orphaned      // by shard
	onJoin  func(*process)        // called when a process has joined; may be nil
	last    time.Duration         // no job is submitted after this time; 0 for no limit
	stats
}

// stats holds the measurements and violations of a simulation.
type stats struct {
	Violations []string
	Facts      map[string]int  // membership facts by type
	Owners     []time.Duration // from a death or freeze to the ShardTaken of a shard with open jobs
	Takeovers  []time.Duration // from a death or freeze to the new owner's first write for a job
	Overlap    time.Duration   // the longest time that two workers computed one slot
	Moves      []time.Duration // from the release of a shard until its next owner accepts requests
	Late       int             // appends refused by the condition
	Zombie     int             // records of a shard that were not written by its owner
	Needless   int             // healthy members that were declared lost
	Taken      int             // ShardTaken records
	InCut      int             // number of members midway through the faults
	Jobs       int
	Attempts   int
}

type event struct {
	at          time.Duration
	seq         int
	proc        *process // the event is deferred while this process is paused, and dropped if it dies
	incarnation int
	tick        bool
	fn          func()
}

// eventQueue implements heap.Interface, ordered by time.
type eventQueue []*event

func (q eventQueue) Len() int { return len(q) }
func (q eventQueue) Less(i, j int) bool {
	return q[i].at < q[j].at || q[i].at == q[j].at && q[i].seq < q[j].seq
}
func (q eventQueue) Swap(i, j int) { q[i], q[j] = q[j], q[i] }
func (q *eventQueue) Push(x any)   { *q = append(*q, x.(*event)) }
func (q *eventQueue) Pop() any {
	old := *q
	e := old[len(old)-1]
	*q = old[:len(old)-1]
	return e
}

// newWorld creates a world and schedules the start of its processes.
func newWorld(cfg config) *world {
	if cfg.Shards == 0 {
		cfg.Shards = 32
	}
	w := &world{cfg: cfg, rng: rand.New(rand.NewPCG(cfg.Seed, 7)), cut: map[[2]int]bool{}, orphans: map[int]orphaned{}, closed: map[int]time.Duration{}}
	w.Facts = map[string]int{}
	w.log = newLog(w)
	for i := range cfg.Procs {
		w.procs = append(w.procs, &process{w: w, index: i, node: fmt.Sprintf("n%d", i)})
	}
	if cfg.Twin {
		w.procs[cfg.Procs-1].node = w.procs[0].node
	}
	if cfg.Skew > 0 {
		for _, p := range w.procs {
			p.skew = w.between(-cfg.Skew, cfg.Skew)
		}
	}
	for i := range cfg.Workers {
		wk := &worker{w: w, index: i, gateway: -1}
		for d := range cfg.Procs {
			if !cfg.OneGateway || d == cfg.Procs-1 {
				wk.knows = append(wk.knows, d)
			}
		}
		w.workers = append(w.workers, wk)
	}
	for i, p := range w.procs {
		if cfg.Together {
			p.Start()
			continue
		}
		w.after(time.Duration(i)*time.Second, p.Start)
	}
	for _, wk := range w.workers {
		wk.connect()
	}
	if cfg.JobsEvery > 0 {
		w.after(8*time.Second, w.submit)
	}
	return w
}

// Run advances the simulation to the given time.
func (w *world) Run(until time.Duration) {
	for len(w.queue) > 0 && w.queue[0].at <= until {
		e := heap.Pop(&w.queue).(*event)
		w.now = e.at
		switch p := e.proc; {
		case p == nil:
			e.fn()
		case p.incarnation != e.incarnation:
		case p.paused:
			p.backlog = append(p.backlog, e)
		default:
			e.fn()
		}
	}
	w.now = until
}

// At schedules fn at the given time.
func (w *world) At(at time.Duration, fn func()) { w.push(&event{at: at, fn: fn}) }

// After schedules fn after the delay d.
func (w *world) After(d time.Duration, fn func()) { w.after(d, fn) }

func (w *world) after(d time.Duration, fn func()) { w.push(&event{at: w.now + d, fn: fn}) }

func (w *world) push(e *event) {
	w.seq++
	e.seq = w.seq
	heap.Push(&w.queue, e)
}

// between returns a random duration from a to b.
func (w *world) between(a, b time.Duration) time.Duration {
	return a + time.Duration(w.rng.Int64N(int64(b-a)+1))
}

// latency returns a random message delay for a busy network. It is usually about a millisecond and
// occasionally much longer.
func (w *world) latency() time.Duration {
	if w.rng.IntN(1000) == 0 {
		return w.between(50*time.Millisecond, 800*time.Millisecond)
	}
	return w.between(200*time.Microsecond, 3*time.Millisecond)
}

func (w *world) trace(format string, args ...any) {
	if w.cfg.Trace != nil {
		w.cfg.Trace(fmt.Sprintf("%8.3f  ", w.now.Seconds()) + fmt.Sprintf(format, args...))
	}
}

func (w *world) violation(format string, args ...any) {
	if len(w.Violations) < 20 {
		w.Violations = append(w.Violations, fmt.Sprintf("%.3f: ", w.now.Seconds())+fmt.Sprintf(format, args...))
	}
	w.trace("WRONG: "+format, args...)
}

// send carries a message from one process to another, unless the link is cut.
func (w *world) send(from, to *process, fn func()) {
	if w.cut[[2]int{from.index, to.index}] || !to.up {
		return
	}
	w.push(&event{at: w.now + w.latency(), proc: to, incarnation: to.incarnation, fn: fn})
}

// LastJob sets the time after which no job is submitted.
func (w *world) LastJob(at time.Duration) { w.last = at }

// OnJoin sets a function to call when a process has joined.
func (w *world) OnJoin(fn func(p *process)) { w.onJoin = fn }

// Cut drops all messages from a to b until Heal is called.
func (w *world) Cut(a, b int) { w.cut[[2]int{a, b}] = true; w.trace("cut: n%d -> n%d", a, b) }

// Heal restores the link from a to b.
func (w *world) Heal(a, b int) { delete(w.cut, [2]int{a, b}); w.trace("healed: n%d -> n%d", a, b) }
