package cluster_test

import (
	"slices"
	"time"

	"github.com/shardy-network/orchestrator/actors/cluster"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// process is one orchestrator process: the shell around the pure core.
type process struct {
	w                 *world
	index             int
	node              string
	id                cluster.Run
	incarnation       int
	up                bool
	paused            bool
	backlog           []*event
	cutLog            bool          // does not reach the log
	logBack           time.Duration // finds the log again at this moment
	logAvailableSince time.Duration // see LogBack of cluster.View
	woke              time.Duration // when its last pause ended
	skew              time.Duration // of its wall clock
	lag               time.Duration // it reads the log so much late

	state   cluster.State
	facts   int     // how many state is the fold of: the place of the next one
	cursors [2]int  // how far the tails of members and of work have come
	reading [2]bool // a read of that tail is under way
	peers   map[string]*peer
	writing bool // a fact of ours is on its way to cluster-members

	ticked              time.Duration
	awake               time.Duration // see cluster.View
	slept               bool          // a pause is not yet over
	catchingUp          bool          // came out of a pause or outage, and has not read the log to its head
	logUnavailableSince time.Duration // since when the log is away; 0: it is there
	reportedAt          time.Duration // when we last read our own Doubted or Confirmed
	outside             time.Duration
	wait                time.Duration
	joined              time.Duration
	yielded             bool
	draining            bool

	shards []shard
	runs   map[int]*run
}

// peer is what a process remembers of another.
type peer struct {
	beat, both  time.Duration // when its last beat came; when the last one came that names us
	broken      bool
	away        time.Duration // as its last beat said
	works       bool          // it has workers, as its last beat said
	joined      time.Duration // when we read that it joined
	sinceFact   time.Duration // when we read the newest fact about it
	sinceReport time.Duration // when we read whom it hears
}

const never = -time.Hour

// Start begins a new run of the process.
func (p *process) Start() {
	w := p.w
	w.runs++
	p.id = cluster.Run{Node: p.node, Number: uint64(w.runs)}
	p.incarnation++
	p.up, p.paused, p.backlog, p.draining = true, false, nil, false
	p.state, p.facts, p.cursors, p.reading, p.writing = cluster.State{}, 0, [2]int{}, [2]bool{}, false
	p.peers = map[string]*peer{}
	p.ticked, p.awake, p.logAvailableSince, p.catchingUp, p.slept, p.logUnavailableSince = w.now, w.now, w.now, true, false, 0
	p.outside, p.wait, p.yielded = w.now, 0, false
	p.shards, p.runs = make([]shard, w.cfg.Shards), map[int]*run{}
	w.trace("%s starts as run %d", p.node, p.id.Number)
	p.catchUp()
	p.after(w.between(0, 250*time.Millisecond), p.tick)
	p.after(w.between(0, cluster.Beat), p.beat)
}

// Kill ends the process at once. Its peers see the connections break.
func (p *process) Kill() {
	if !p.up {
		return
	}
	p.w.trace("%s is killed", p.node)
	p.w.startTakeoverClock(p)
	p.up = false
	p.incarnation++
	for _, q := range p.w.procs {
		if q != p && q.up && !p.w.cut[[2]int{p.index, q.index}] {
			p.w.push(&event{at: p.w.now + p.w.latency(), proc: q, incarnation: q.incarnation, fn: func() { q.peer(p.node).broken = true; q.decide() }})
		}
	}
	p.w.closeGateway(p)
}

// Pause freezes the process for a while (SIGSTOP, SIGCONT).
func (p *process) Pause(d time.Duration) {
	if !p.up || p.paused {
		return
	}
	w, life := p.w, p.incarnation
	w.trace("%s is frozen for %v", p.node, d)
	if d > 3*time.Second {
		w.startTakeoverClock(p)
	}
	p.paused = true
	w.after(d, func() {
		if p.incarnation != life {
			return
		}
		w.trace("%s goes on", p.node)
		p.paused, p.woke = false, w.now
		late := w.rng.IntN(2) == 0 // whether the ticker is the last to run
		slices.SortStableFunc(p.backlog, func(a, b *event) int {
			switch {
			case !late || a.tick == b.tick:
				return 0
			case a.tick:
				return 1
			}
			return -1
		})
		for _, e := range p.backlog {
			e.at = w.now
			w.push(e)
		}
		p.backlog = nil
	})
}

// CutLog keeps the process from the log, or ends that.
func (p *process) CutLog(cut bool) {
	p.cutLog = cut
	p.logBack = p.w.now + p.w.between(20*time.Millisecond, 1200*time.Millisecond)
	p.w.trace("%s is cut from the log: %v", p.node, cut)
}

// Lag makes the process read the log so much late.
func (p *process) Lag(d time.Duration) { p.lag = d; p.w.trace("%s reads %v late", p.node, d) }

// do runs fn in the process after a while.
func (p *process) after(d time.Duration, fn func()) {
	p.w.push(&event{at: p.w.now + d, proc: p, incarnation: p.incarnation, fn: fn})
}

func (p *process) reachesLog() bool { return !p.cutLog && !p.w.log.down && p.w.now >= p.logBack }

func (p *process) peer(node string) *peer {
	q := p.peers[node]
	if q == nil {
		q = &peer{beat: never, both: never, joined: never, sinceFact: never, sinceReport: never}
		p.peers[node] = q
	}
	return q
}

// tick is the 250 ms ticker.
func (p *process) tick() {
	const every = 250 * time.Millisecond
	if p.w.now-p.ticked > every+time.Second {
		p.catchingUp, p.slept = true, true
	}
	p.ticked = p.w.now
	p.catchUp()
	p.decide()
	p.takeAssignedShards()
	for _, r := range sorted(p.runs) {
		r.step()
	}
	p.w.push(&event{at: p.w.now + every, proc: p, incarnation: p.incarnation, tick: true, fn: p.tick})
}

// catchUp asks the log for its head: whether it is there, and whether we have read all.
func (p *process) catchUp() {
	w, done := p.w, false
	p.after(appendTimeout, func() {
		if !done && p.logUnavailableSince == 0 {
			p.logUnavailableSince = w.now
		}
	})
	if !p.reachesLog() {
		return
	}
	w.after(w.latency()+max(0, w.log.stalled-w.now), func() {
		head := len(w.log.records)
		p.after(w.latency(), func() {
			done = true
			if p.logUnavailableSince != 0 {
				if w.now-p.logUnavailableSince >= time.Second {
					p.logAvailableSince = w.now
				}
				p.logUnavailableSince, p.catchingUp = 0, true
			}
			if p.catchingUp && min(p.cursors[0], p.cursors[1]) >= head {
				p.catchingUp = false
				if p.slept {
					p.slept, p.awake = false, w.now
				}
			}
			p.wake()
		})
	})
}

// works reports whether a worker is connected.
func (p *process) hasWorkers() bool {
	return slices.ContainsFunc(p.w.workers, func(wk *worker) bool { return wk.gateway == p.index })
}

// beat tells all others that we are here, whom we hear, and whether we reach the log.
func (p *process) beat() {
	w := p.w
	var hears []string
	for _, q := range w.procs {
		if w.now-p.peer(q.node).beat < cluster.Silence {
			hears = append(hears, q.node)
		}
	}
	var logUnavailable time.Duration
	if p.logUnavailableSince != 0 {
		logUnavailable = w.now - p.logUnavailableSince + 1
	}
	works := p.hasWorkers()
	for _, q := range w.procs {
		if q != p {
			w.send(p, q, func() {
				from := q.peer(p.node)
				from.beat, from.broken, from.away, from.works = w.now, false, logUnavailable, works
				if slices.Contains(hears, q.node) {
					from.both = w.now
				}
			})
		}
	}
	p.after(cluster.Beat, p.beat)
}

// wake reads the tails, unless that is under way.
func (p *process) wake() {
	if !p.up {
		return
	}
	for i := range p.cursors {
		if p.reading[i] {
			continue
		}
		lag := p.lag
		if i == 0 { // members are read by a tail of their own, not behind all work
			lag = 0
		}
		p.reading[i] = true
		p.after(p.w.latency()+lag, func() {
			p.reading[i] = false
			if !p.reachesLog() {
				return
			}
			p.read(i)
		})
	}
}

// read takes in what is new in a tail: 0 is that of the members, 1 that of everything else.
func (p *process) read(tail int) {
	records := p.w.log.records
	from := p.cursors[tail]
	p.cursors[tail] = len(records)
	membersChanged := false
	for _, r := range records[from:] {
		switch {
		case tail == 0 && r.kind == member:
			p.applyMemberFact(r.fact)
			membersChanged = true
		case tail == 1 && r.kind != member:
			p.applyWorkRecord(r)
		}
	}
	if membersChanged {
		p.decide()
		p.takeAssignedShards()
	}
}

// parties are whom a fact speaks of, and who wrote it.
func subjectAndWriter(f events.Fact) (subject, by cluster.Run) {
	run := func(id *eventv1.MemberId) cluster.Run { return cluster.Run{Node: id.GetNode(), Number: id.GetRun()} }
	switch f := f.(type) {
	case *eventv1.MemberJoined:
		return run(f.Who), run(f.Who)
	case *eventv1.MemberDoubted:
		return run(f.Who), run(f.By)
	case *eventv1.MemberConfirmed:
		return run(f.Who), run(f.Who)
	case *eventv1.MemberLost:
		return run(f.Who), run(f.By)
	case *eventv1.MemberLeft:
		return run(f.Who), run(f.Who)
	}
	return cluster.Run{}, cluster.Run{}
}

func evolve(s cluster.State, f events.Fact) cluster.State {
	next, err := cluster.Evolve(s, f)
	if err != nil {
		panic(err)
	}
	return next
}

// member takes in a fact of cluster-members.
func (p *process) applyMemberFact(f events.Fact) {
	now := p.w.now
	who, by := subjectAndWriter(f)
	was := p.state.Has(p.id)
	p.state = evolve(p.state, f)
	p.facts++
	p.peer(who.Node).sinceFact = now
	switch f.(type) {
	case *eventv1.MemberJoined:
		p.peer(who.Node).joined = now
		if who == p.id {
			p.joined, p.yielded = now, false
		}
	case *eventv1.MemberDoubted, *eventv1.MemberConfirmed:
		p.peer(by.Node).sinceReport = now
		if by == p.id {
			p.reportedAt = now
		}
	}
	if !was || p.state.Has(p.id) {
		return
	}
	if now-p.joined > cluster.Calm {
		p.wait = 0
	}
	p.wait = min(max(cluster.Return, 2*p.wait), cluster.MaxWait)
	_, left := f.(*eventv1.MemberLeft)
	p.outside, p.yielded = now, left
	p.w.runs++
	p.id = cluster.Run{Node: p.node, Number: uint64(p.w.runs)}
	if p.yielded {
		p.w.closeGateway(p)
	}
}

// watch is the command that says what the process senses.
func (p *process) watch() *eventv1.Command {
	now := p.w.now
	ms := func(since time.Duration) uint64 { return uint64((now - since) / time.Millisecond) }
	v := &eventv1.WatchMembers{
		Me: p.id.Wire(), Seat: &eventv1.MemberJoined{Who: p.id.Wire()}, AwakeMs: ms(p.awake), LogBackMs: ms(p.logAvailableSince),
		ToldMs: ms(p.reportedAt), OutsideMs: ms(p.outside), WaitMs: uint64(p.wait / time.Millisecond), Works: p.hasWorkers(),
	}
	since := never
	for _, m := range p.state.Members {
		q := p.peer(m.Node)
		if p.state.Has(p.id) { // who joins has as long as everybody to be heard
			since = max(q.joined, p.joined)
		}
		v.Works = v.Works || q.works && now-q.both < cluster.Silence
		v.Members = append(v.Members, &eventv1.SensedMember{
			Node: m.Node, SilentMs: ms(max(q.beat, since)), CutMs: ms(max(q.both, since)), Broken: q.broken,
			LogAwayMs: uint64(q.away / time.Millisecond), ReadMs: ms(q.sinceFact), ToldMs: ms(q.sinceReport),
		})
	}
	return &eventv1.Command{Kind: &eventv1.Command_WatchMembers{WatchMembers: v}}
}

// decide asks the core whether there is something to write, and writes it.
func (p *process) decide() {
	if p.writing || p.catchingUp || p.logUnavailableSince != 0 || p.draining {
		return
	}
	if p.state.NameTaken(p.id) {
		p.w.trace("%s/%d refuses to run: the name is taken", p.node, p.id.Number)
		p.up = false
		p.incarnation++
		p.w.closeGateway(p)
		return
	}
	d, err := cluster.Decide(p.state, p.watch())
	if err != nil {
		panic(err)
	}
	if len(d.Facts) > 0 {
		p.write(d.Facts[0])
	}
}

func (p *process) write(f events.Fact) {
	p.writing = true
	p.w.log.append(p, record{id: p.w.nextID(), kind: member, fact: f}, p.facts, func(a appendResult) {
		p.writing = false
		if a == unknown && p.logUnavailableSince == 0 {
			p.logUnavailableSince = p.w.now
		}
		if a == conflict {
			p.wake()
		}
	})
}

// draw returns an id that no append had before.
func (w *world) nextID() int { w.seq++; return w.seq }

// StartAgain starts the process unless it runs.
func (p *process) StartAgain() {
	if !p.up {
		p.Start()
	}
}
