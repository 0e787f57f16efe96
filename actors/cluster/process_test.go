package cluster_test

import (
	"slices"
	"time"

	"github.com/shardy-network/orchestrator/actors/cluster"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// process simulates an orchestrator process, the imperative shell around the pure decisions.
type process struct {
	w                 *world
	index             int
	node              string
	id                cluster.Run
	incarnation       int
	up                bool
	paused            bool
	backlog           []*event
	cutLog            bool          // whether it is cut off from the log
	logBack           time.Duration // when it reconnects to the log
	logAvailableSince time.Duration // when the last log outage ended; see WatchMembers.LogBackMs
	woke              time.Duration // when its last pause ended
	skew              time.Duration // offset of its wall clock
	lag               time.Duration // delay with which it reads the log

	state   cluster.State
	facts   int     // number of facts applied to state; the next revision
	cursors [2]int  // read positions of the membership tail and the work tail
	reading [2]bool // whether a read of that tail is in progress
	peers   map[string]*peer
	writing bool // whether an append of a membership fact is in progress

	ticked              time.Duration
	awake               time.Duration // when it had read the log to its head after its last pause; see WatchMembers.AwakeMs
	slept               bool          // whether it is still recovering from a pause
	catchingUp          bool          // whether it has yet to read the log to its head after a pause or outage
	logUnavailableSince time.Duration // 0 while the log is available
	reportedAt          time.Duration // when it last read its own MemberDoubted or MemberConfirmed
	outside             time.Duration
	wait                time.Duration
	joined              time.Duration
	yielded             bool
	draining            bool

	shards []shard
	runs   map[int]*run
}

// peer holds a process's observations of another process.
type peer struct {
	beat, both  time.Duration // times of its last heartbeat, and of the last one that listed this process
	broken      bool
	away        time.Duration // duration of its log outage, according to its last heartbeat
	works       bool          // whether it has workers, according to its last heartbeat
	joined      time.Duration // when its join fact was read
	sinceFact   time.Duration // when the latest fact about it was read
	sinceReport time.Duration // when its last reachability report was read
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

// Kill terminates the process immediately. Its peers observe broken connections.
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

// Pause freezes the process for the duration d, like SIGSTOP followed by SIGCONT.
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
		w.trace("%s resumes", p.node)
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

// CutLog disconnects the process from the log, or reconnects it.
func (p *process) CutLog(cut bool) {
	p.cutLog = cut
	p.logBack = p.w.now + p.w.between(20*time.Millisecond, 1200*time.Millisecond)
	p.w.trace("%s is cut from the log: %v", p.node, cut)
}

// Lag delays the process's reads of the log by d.
func (p *process) Lag(d time.Duration) { p.lag = d; p.w.trace("%s reads %v late", p.node, d) }

// after runs fn in the process after the delay d.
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

// tick runs the process's periodic work every 250 ms.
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

// catchUp queries the log's head, to find out whether the log is available and whether the process
// has read all of it.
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

// hasWorkers reports whether any worker is connected to the process.
func (p *process) hasWorkers() bool {
	return slices.ContainsFunc(p.w.workers, func(wk *worker) bool { return wk.gateway == p.index })
}

// beat sends a heartbeat to every other process. It lists the nodes whose heartbeats arrive, and
// reports whether the log is reachable.
func (p *process) beat() {
	w := p.w
	var reachable []string
	for _, q := range w.procs {
		if w.now-p.peer(q.node).beat < cluster.Silence {
			reachable = append(reachable, q.node)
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
				if slices.Contains(reachable, q.node) {
					from.both = w.now
				}
			})
		}
	}
	p.after(cluster.Beat, p.beat)
}

// wake starts a read of each tail that is not already being read.
func (p *process) wake() {
	if !p.up {
		return
	}
	for i := range p.cursors {
		if p.reading[i] {
			continue
		}
		lag := p.lag
		if i == 0 { // The membership tail is separate, so it does not lag behind the work.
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

// read applies the new records of a tail: 0 for membership facts, 1 for all others.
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

// subjectAndWriter returns the process that a fact is about and the process that wrote it.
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

// applyMemberFact applies a membership fact to the process's state.
func (p *process) applyMemberFact(f events.Fact) {
	now := p.w.now
	subject, by := subjectAndWriter(f)
	was := p.state.Has(p.id)
	p.state = evolve(p.state, f)
	p.facts++
	p.peer(subject.Node).sinceFact = now
	switch f.(type) {
	case *eventv1.MemberJoined:
		p.peer(subject.Node).joined = now
		if subject == p.id {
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

// watch returns the command that reports the process's observations.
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
		if p.state.Has(p.id) { // Silence is measured only from the later of the two joins.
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

// decide calls cluster.Decide and appends the resulting fact, if any.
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

// nextID returns a unique ID.
func (w *world) nextID() int { w.seq++; return w.seq }

// StartAgain starts the process unless it is running.
func (p *process) StartAgain() {
	if !p.up {
		p.Start()
	}
}
