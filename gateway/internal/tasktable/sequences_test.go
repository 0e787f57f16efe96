package tasktable

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events/soaktest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// TestAllShortSequences applies every sequence of moves up to a length to an empty table, checks the invariants after
// each move, and checks that the table becomes empty if the worker then stays away. Sequences that lead to the same
// world have the same continuations, so only one of them is continued.
func TestAllShortSequences(t *testing.T) {
	t.Parallel()
	var seen [numStates][numStates]bool
	explore(t, movesFor(1, testSpec), soaktest.Size(6, 7, 10), &seen)
	explore(t, movesFor(1, segmentSpec), soaktest.Size(6, 7, 9), &seen)
	for from, targets := range transitions {
		for _, to := range targets {
			if !seen[from][to] {
				t.Errorf("no sequence leads from %s to %s", State(from), to)
			}
		}
	}
	explore(t, movesFor(2, testSpec), soaktest.Size(3, 4, 6), &seen)
}

// transitions lists the changes of state that the diagram of State and its notes allow.
var transitions = [numStates][]State{
	None:      {Queued, Awaited, Unclaimed, Cancelled},
	Queued:    {Loading, Recording, Awaited, Suspended, Lapsed, Cancelled, None},
	Loading:   {Sent, Recording, Awaited, Suspended, Lapsed, Cancelled, None},
	Sent:      {Running, Recording, Awaited, Suspended, Lapsed, Cancelled, None},
	Running:   {Recording, Awaited, Suspended, Lapsed, Cancelled, None},
	Resumed:   {Recording, Awaited, Suspended, Lapsed, Cancelled, None},
	Recording: {Resumed, Awaited, Queued, Cancelled, None},
	Awaited:   {Queued, Resumed, Recording, Suspended, Lapsed, Cancelled, None},
	Unclaimed: {Resumed, Recording, Cancelled, None},
	Suspended: {Resumed, Recording, Lapsed, Cancelled, None},
	Lapsed:    {Resumed, Recording, Cancelled, None},
	Cancelled: {None},
}

// explore adds the transitions that occur to seen.
func explore(t *testing.T, moves []move, length int, seen *[numStates][numStates]bool) {
	start := &world{table: Table{Config: testConfig}, now: epoch, seen: seen}
	visited := map[fingerprint]bool{}
	worlds := []*world{start}
	steps := 0
	for n := 1; n <= length; n++ {
		var next []*world
		for _, before := range worlds {
			for _, m := range moves {
				if !m.possible(before) {
					continue
				}
				steps++
				w := before.clone()
				w.path = &path{name: m.name, before: before.path}
				m.do(w)
				if key := w.fingerprint(); w.fault == "" && !visited[key] {
					visited[key] = true
					if n < length {
						next = append(next, w.clone())
					}
					w.finish()
				}
				if w.fault != "" {
					t.Fatalf("%s, after: %s", w.fault, w.path)
				}
			}
		}
		worlds = next
	}
	t.Logf("%d moves, %d worlds, sequences of up to %d out of %d moves", steps, len(visited), length, len(moves))
}

// path is the sequence of moves that has led to a world.
type path struct {
	name   string
	before *path
}

func (p *path) String() string {
	var names []string
	for ; p != nil; p = p.before {
		names = append(names, p.name)
	}
	slices.Reverse(names)
	return strings.Join(names, "; ")
}

// A move is something that a slot, the worker, the store or the clock can do.
type move struct {
	name     string
	possible func(*world) bool
	do       func(*world)
}

func movesFor(tasks int, spec *eventv1.JobSpec) (moves []move) {
	add := func(possible func(*world) bool, name string, do func(*world)) {
		moves = append(moves, move{name: name, possible: possible, do: do})
	}
	addEvent := func(possible func(*world) bool, name string, e Event) {
		add(possible, name, func(w *world) { w.step(e) })
	}
	always := func(*world) bool { return true }
	connected := func(w *world) bool { return w.connected }
	reports := [][]uint64{nil, {1}, {2}, {1, 2}}[:1<<tasks]
	for _, held := range reports {
		add(always, fmt.Sprint("authenticate with ", held), func(w *world) {
			w.step(Authenticated{Until: w.now.Add(10 * time.Second), Held: held, Clustered: true})
		})
		add(always, fmt.Sprint("connect with ", held), func(w *world) { w.connect(held, true) })
		add(always, fmt.Sprint("connect unproven with ", held), func(w *world) { w.connect(held, false) })
		addEvent(always, fmt.Sprint("move with ", held), Moved{Held: held})
	}
	add(connected, "break", func(w *world) { w.step(Disconnected{Grace: w.grace(), Reason: socketDropped}) })
	addEvent(connected, "leave", Disconnected{Leaving: true, Reason: socketDropped})
	addEvent(connected, "ban", Disconnected{Reason: eventv1.StripReason_STRIP_REASON_BANNED})
	addEvent(connected, "shut down", Disconnected{})
	addEvent(connected, "write", Writable{Space: 1})
	addEvent(connected, "offer no credits", Credits{})
	addEvent(connected, "transfer", Transfers{Sending: true, InTransit: []uint64{1}})
	addEvent(connected, "quarantine", Quarantined{})
	addEvent(always, "ban while absent", Banned{})
	addEvent(always, "remove from the pool", PoolsChanged{MayRun: func(string) bool { return false }})
	add(func(w *world) bool { return !w.table.Wake().IsZero() }, "wait", (*world).wait)

	for token := uint64(1); token <= uint64(tasks); token++ {
		name := func(verb string) string { return fmt.Sprint(verb, " ", token) }
		deliver := func(origin Origin, acked bool) func(*world) {
			return func(w *world) {
				task := testTask(token, w.now)
				task.Acked = acked
				task.Spec = spec
				w.step(Deliver{Task: task, Origin: origin, Grace: w.grace()})
			}
		}
		add(always, name("dispatch"), deliver(Dispatched, false))
		add(always, name("restore"), deliver(Restored, false))
		add(always, name("restore acknowledged"), deliver(Restored, true))
		add(always, name("hand over"), deliver(Transferred, true))
		addEvent(always, name("recall"), Recall{Token: token, Reason: Final})
		addEvent(always, name("time out"), Recall{Token: token, Reason: TimedOut})
		addEvent(always, name("recall for absence"), Recall{Token: token, Reason: Absent})
		reading := func(w *world) bool { return w.tasks[token].reading }
		addEvent(reading, name("read"), Loaded{Token: token})
		addEvent(reading, name("fail to read"), Undeliverable{Token: token, Reason: undelivered})
		addEvent(connected, name("acknowledge"), Acked{Tokens: []uint64{token}})
		addEvent(connected, name("save"), Saved{Token: token})
		addEvent(connected, name("fail"), Failed{Token: token})
		addEvent(connected, name("return"), Result{Token: token, MayRun: anyPool})
		addEvent(connected, name("reply to"), Replied{Tokens: []uint64{token}})
		recording := func(w *world) bool { return w.tasks[token].recording }
		addEvent(recording, name("record"), Settled{Token: token})
		addEvent(recording, name("drop the result of"), Settled{Token: token, Reason: undelivered})
		add(recording, name("postpone"), func(w *world) { w.step(Postponed{Token: token, Grace: w.grace()}) })
		add(func(w *world) bool { return w.tasks[token].parked }, name("restore without the parked result"), func(w *world) {
			deliver(Restored, true)(w)
			w.step(ResultLost{Token: token})
		})
	}
	return moves
}

// world is a table together with what its surroundings know from its events and actions.
type world struct {
	table Table
	now   time.Time
	observed
	path  *path
	fault string // the first violation
	seen  *[numStates][numStates]bool
}

type observed struct {
	connected bool // Welcome has been sent on a connection that is still open
	known     bool // the dispatcher knows the worker
	tasks     [3]observedTask
}

type observedTask struct {
	owed      bool // the table has accepted the attempt, and the attempt has not ended
	recalled  bool // its slot has recalled it since it entered the table
	cancelled bool // the current connection has carried its cancellation
	held      bool // the worker has reported or acknowledged it
	reading   bool // a Load is unanswered
	recording bool // a Record is unanswered
	parked    bool
}

func (w *world) require(ok bool, fault string) {
	if !ok && w.fault == "" {
		w.fault = fault
	}
}

func (w *world) grace() Grace { return Grace{Until: w.now.Add(time.Second), Reason: socketDropped} }

func (w *world) connect(held []uint64, proven bool) {
	w.step(Connected{Began: w.now, Held: held, Clustered: proven, Proven: proven, MayRun: anyPool})
	if proven {
		w.step(Profiled{Cores: 1})
		w.step(Admitted{})
	}
}

func (w *world) wait() {
	w.now = latest(w.now, w.table.Wake())
	w.step(Tick{})
	wake := w.table.Wake()
	w.require(wake.IsZero() || wake.After(w.now), "the timer fires again at once")
}

// finish lets the worker stay away, and checks that nothing is left.
func (w *world) finish() {
	if w.connected {
		w.step(Disconnected{Grace: w.grace(), Reason: socketDropped})
	}
	for token, task := range w.tasks {
		if task.recording {
			w.step(Postponed{Token: uint64(token), Grace: w.grace()})
		}
	}
	for !w.table.Wake().IsZero() && w.fault == "" {
		w.wait()
	}
	w.step(Forget{Until: w.now})
	w.require(w.table.Empty() && w.table.tasks == nil, "the table is not empty at the end")
	w.require(!w.known, "the dispatcher still knows the worker at the end")
}

// step applies an event, and checks the invariants.
func (w *world) step(e Event) {
	var before [len(w.tasks)]State
	for token := range before {
		before[token] = w.table.State(uint64(token))
	}
	actions := w.table.Step(e, w.now, nil)
	w.observeEvent(e, before[:])
	for _, a := range actions {
		w.observeAction(e, a, before[:])
	}
	for token, from := range before {
		w.checkTask(e, uint64(token), from)
	}
	w.checkCounts()
}

func (w *world) observeEvent(e Event, before []State) {
	switch e := e.(type) {
	case Deliver:
		if from := before[e.Task.Token]; from == None || from == Unclaimed {
			task := &w.tasks[e.Task.Token]
			task.owed = !task.recalled
		}
	case Recall:
		w.tasks[e.Token].owed = false
		w.tasks[e.Token].recalled = true
		if from := before[e.Token]; e.Reason == Absent && (from == Resumed || from == Unclaimed) {
			w.require(w.table.State(e.Token) == from, "a worker has lost a task for an absence that is over")
		}
	case Connected:
		w.connected = false
		for token := range w.tasks {
			w.tasks[token].cancelled = false
			if before[token] == Unclaimed { // It enters the table anew.
				w.tasks[token].recalled = false
			}
			w.tasks[token].held = slices.Contains(e.Held, uint64(token))
		}
	case Disconnected:
		w.connected = false
		for token, from := range before {
			if from.InFlight() && e.Reason == eventv1.StripReason_STRIP_REASON_UNSPECIFIED {
				w.tasks[token].owed = false
			}
		}
	case Moved:
		w.connected = false
	case Loaded:
		w.tasks[e.Token].reading = false
	case Undeliverable:
		w.tasks[e.Token].reading = false
	case Acked:
		if token := e.Tokens[0]; before[token] == Sent {
			w.tasks[token].held = true
		}
	case Settled:
		w.tasks[e.Token].recording = false
		if e.Reason == eventv1.StripReason_STRIP_REASON_UNSPECIFIED {
			w.tasks[e.Token].owed = false
		}
	case Postponed:
		w.tasks[e.Token].recording = false
	case ResultLost: // Sending the task again is the only way to get its result.
		w.tasks[e.Token].recording = false
		w.tasks[e.Token].held = false
	}
}

func (w *world) observeAction(e Event, a Action, before []State) {
	task := &w.tasks[a.Task.Token]
	from := before[a.Task.Token]
	if a.Kind > Welcome && a.Kind <= Reconnect || a.Kind == Load || a.Kind == Extend {
		w.require(w.connected, "an action needs a connection, but there is none")
	}
	switch a.Kind {
	case Welcome:
		w.connected = true
		w.known = true
		for _, token := range e.(Connected).Held {
			keeps := before[token] != Cancelled && (before[token] != None && before[token] != Unclaimed || e.(Connected).Clustered)
			w.require(slices.Contains(a.Tokens, token) == keeps, "Welcome is wrong about a task that the worker holds")
		}
	case Assign:
		w.require(!task.cancelled, "a task follows its cancellation")
		w.require(!task.held, "a task is sent to a worker that holds it")
	case Cancel:
		for _, token := range a.Tokens {
			w.require(before[token].InFlight() || before[token] == Unclaimed, "a task is cancelled that the worker cannot have")
			w.tasks[token].cancelled = true
			w.tasks[token].owed = false
		}
	case GiveBack, Blame:
		_, delivered := e.(Deliver)
		w.require(task.owed || delivered && (from == Lapsed || from == Cancelled), "a task ends twice")
		task.owed = task.owed && a.Strip.GetMayReturn()
	case RecordSave:
		w.require(task.owed && w.table.State(a.Task.Token).InFlight(), "a save is reported for a task that the worker does not run")
	case Transfer:
		task.owed = task.owed && from == Recording
	case Load:
		task.reading = true
	case Record, RecordParked:
		w.require(!task.recording, "two results of a task are recorded at once")
		w.require(task.parked == (a.Kind == RecordParked), "the wrong result is recorded")
		task.recording = true
		task.parked = false
		task.cancelled = false // The worker has finished the task, so a cancellation no longer matters.
	case Park:
		task.parked = true
	case Discard:
		task.parked = false
	case Gone:
		w.require(!w.connected && w.table.InFlight()+w.table.Count(Awaited) == 0, "a worker with tasks is gone")
		w.known = false
	}
}

func (w *world) checkTask(e Event, token uint64, from State) {
	task := &w.tasks[token]
	to := w.table.State(token)
	if _, replaced := e.(Connected); replaced && from.InFlight() {
		from = Awaited // The old connection has ended in the same step.
	}
	if from != to {
		w.seen[from][to] = true
		if !slices.Contains(transitions[from], to) {
			w.require(false, fmt.Sprintf("a task goes from %s to %s", from, to))
		}
	}
	if _, tick := e.(Tick); tick && from == Suspended && to == Lapsed { // The slot's wait has ended before.
		task.owed = false
	}
	assigned := to.InFlight() || to == Awaited || to == Suspended || to == Recording
	w.require(assigned || !task.owed, "a task has disappeared")
	w.require(task.recording == (to == Recording), "the table is wrong about a result that is being recorded")
	w.require(!task.parked || to == Unclaimed, "a parked result has leaked")
	w.require(w.connected || !to.InFlight() && to != Unclaimed, "a task belongs to a connection that has ended")
	w.known = w.known || to == Awaited
	if to == None {
		// Only a minute's time or the limit on lapsed tasks may remove the memory of a cancellation on this connection.
		_, tick := e.(Tick)
		_, forget := e.(Forget)
		w.require(!task.cancelled || !w.connected || tick || forget, "a cancellation is forgotten")
		task.cancelled = false
		task.held = false
		task.recalled = false
	}
}

// checkCounts checks that each task is in the list of its state and in no other, and that the counts agree with them.
func (w *world) checkCounts() {
	tb := &w.table
	var total, inFlight, started int
	var loading uint64
	for state := range numStates {
		n := 0
		var prev *task
		for t := tb.lists[state].first; t != nil; t = t.next {
			w.require(t.state == state && tb.tasks[t.Token] == t && t.prev == prev, "a task is in the wrong list")
			w.require((t.ack == ackDelayed) == (state.InFlight() && slices.Contains(tb.acks, t) && t.ack != acked),
				"a delayed acknowledgement is not queued")
			prev = t
			n++
			if state.InFlight() {
				inFlight++
			}
			if state.InFlight() && t.started {
				started++
			}
			if state == Loading {
				loading += t.Spec.GetInput().GetSize()
			}
		}
		w.require(n == tb.Count(state) && prev == tb.lists[state].last, "a list is damaged")
		total += n
	}
	w.require(total == len(tb.tasks) && tb.Count(None) == 0, "a task is in no list or in two")
	w.require(inFlight == tb.InFlight(), "the number of tasks that count against the credits is wrong")
	w.require(started == tb.started && started >= min(inFlight, tb.link.cores), "the number of started tasks is wrong")
	w.require(loading == tb.loading, "the size of the inputs that are being read is wrong")
}

func (w *world) clone() *world {
	c := *w
	tb := &c.table
	tb.tasks = nil
	tb.lists = [numStates]taskList{}
	for state := range numStates {
		for t := w.table.lists[state].first; t != nil; t = t.next {
			if tb.tasks == nil {
				tb.tasks = map[uint64]*task{}
			}
			tb.tasks[t.Token] = new(*t)
			tb.lists[state].insertAfter(tb.tasks[t.Token], tb.lists[state].last)
		}
	}
	copies := func(tasks []*task) (out []*task) {
		for _, t := range tasks {
			if t.state != None {
				t = tb.tasks[t.Token]
			}
			out = append(out, t)
		}
		return out
	}
	tb.unstarted = copies(tb.unstarted)
	tb.acks = copies(tb.acks)
	return &c
}

// fingerprint holds what the moves and the invariants depend on, with times relative to the world's. It omits
// measurements, such as run times, that only fill in the fields of actions.
type fingerprint struct {
	observed
	announced, proven, admitted bool
	cores                       int
	due, handshake              time.Duration
	tasks                       [3]taskFingerprint
}

type taskFingerprint struct {
	state                                      State
	slot                                       slotState
	ack                                        ackState
	absence                                    eventv1.StripReason
	reported, first, oldest, started, slotAcks bool
	failed, enforced, saved                    bool
	due, deadline, ackedAt, used               time.Duration
}

func (w *world) fingerprint() fingerprint {
	tb := &w.table
	until := func(at time.Time) time.Duration {
		if at.IsZero() {
			return -1
		}
		return max(at.Sub(w.now), 0)
	}
	f := fingerprint{
		observed: w.observed, announced: tb.announced, proven: tb.link.proven, admitted: tb.link.admitted,
		cores: tb.link.cores, due: until(tb.due), handshake: until(tb.handshake.until),
	}
	for token := uint64(1); token < uint64(len(f.tasks)); token++ {
		x := &f.tasks[token]
		if t := tb.tasks[token]; t != nil {
			other := tb.tasks[3-token]
			limit := t.limit
			limit.pause(w.now)
			*x = taskFingerprint{
				state: t.state, slot: t.slot, ack: t.ack, absence: t.absence, first: t.prev == nil,
				oldest: other == nil || t.arrival < other.arrival, started: t.started, slotAcks: t.Acked,
				failed: t.failure != nil, saved: !t.savedAt.IsZero(), enforced: limit.enforced, due: until(t.due), deadline: until(t.deadline.at),
				ackedAt: until(t.ackedAt.Add(ackDelay)), used: limit.used,
			}
		}
		x.reported = tb.handshake.held.has(token)
	}
	return f
}

var (
	epoch       = time.Unix(1_700_000_000, 0)
	testConfig  = Config{MaxOutput: 1 << 20, Margin: time.Second}
	testSpec    = &eventv1.JobSpec{Input: &eventv1.BlobRef{Size: 1}}
	segmentSpec = &eventv1.JobSpec{Input: testSpec.Input, Segment: new(eventv1.SegmentOf)}
)

func anyPool(string) bool { return true }

// testTask returns an attempt that is dispatched now.
func testTask(token uint64, now time.Time) actors.Task {
	return actors.Task{
		Token: token, AckDeadlineUs: now.Add(5 * time.Second).UnixMicro(), ExecutionTimeoutMs: 10_000, Spec: testSpec,
	}
}
