// Package tracking routes tasks to workers that are connected to other members of a cluster.
//
// The member that owns a job may dispatch it to a worker that another member has lent. The Tracker of the owner sends
// the task to that member and remembers where it is. When the location is lost, because a shard has moved or a member
// has left, the Tracker searches for the worker at all members. When a worker reconnects at a different member, that
// member's Tracker collects the worker's tasks from all the others.
package tracking

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	clusterv1 "github.com/shardy-network/orchestrator/proto/shardy/cluster/v1"
)

// Host is the part of the host that a Tracker uses. Its methods must not block.
type Host interface {
	// Send sends a message to another member. The message may be lost.
	Send(member string, message any)
	// OwnsJob reports whether this process owns the job's shard.
	OwnsJob(job string) bool
}

// Courier mirrors host.Courier, which reaches the workers that are connected to this process.
type Courier interface {
	Deliver(t actors.Task, restored bool)
	Recall(worker []byte, token uint64, reason string)
}

// Gateway mirrors host.Gateway, the worker gateway of this process.
type Gateway interface {
	Restore(t actors.Task) (here bool)
	Yield(worker, session []byte, held []uint64) []actors.Task
}

// A Tracker records which member has the worker of each open attempt. Its methods are safe for concurrent use.
type Tracker struct {
	ctx     context.Context // done when the host has stopped
	host    Host
	courier Courier
	gateway Gateway

	mu      sync.Mutex        // guards the fields below
	others  []string          // the addresses of the other members; replaced, never modified
	lenders map[string]string // by worker: the member that has lent it
	tasks   taskTable         // the open attempts of this process's shards
	holders map[slotID]string // the worker of each attempt in tasks
	// searchQueue holds the attempts whose workers the next Restore message asks the other members
	// about.
	searchQueue []actors.Task
	searches    map[uint64]*search     // by token: the attempts whose worker no member has reported yet
	resumptions map[string]*resumption // by session
}

// A slotID names a slot, which has at most one open attempt.
type slotID struct {
	job  string
	slot uint32
}

// A trackedTask is an open attempt and the member that its worker is connected to.
type trackedTask struct {
	actors.Task
	member string // the member's address; empty if it is this process or not known yet
}

// A taskTable holds attempts by worker and token. Only the effects of a slot add or remove an
// entry, so a late message from another member cannot bring back an attempt that has ended.
type taskTable map[string]map[uint64]trackedTask

func (f taskTable) put(t actors.Task, member string) {
	w := f[string(t.Worker)]
	if w == nil {
		w = map[uint64]trackedTask{}
		f[string(t.Worker)] = w
	}
	w[t.Token] = trackedTask{Task: t, member: member}
}

// locate records where the worker of an attempt is, if the attempt is still open.
func (f taskTable) locate(t actors.Task, member string) {
	if known, open := f[string(t.Worker)][t.Token]; open {
		f.put(known.Task, member)
	}
}

// unlocated reports whether an attempt is open and no other member is known to have its worker.
func (f taskTable) unlocated(t actors.Task) bool {
	known, open := f[string(t.Worker)][t.Token]
	return open && known.member == ""
}

// drop removes the attempts of a worker for which selected returns true.
func (f taskTable) drop(worker string, selected func(trackedTask) bool) {
	maps.DeleteFunc(f[worker], func(_ uint64, t trackedTask) bool { return selected(t) })
	if len(f[worker]) == 0 {
		delete(f, worker)
	}
}

// A search is a pending question to the other members: which of them is the worker of this attempt
// connected to?
type search struct {
	task    actors.Task
	waiting int // the number of members that have not replied
}

// A resumption collects the attempts of a worker that has reconnected to this process.
type resumption struct {
	waiting map[string]bool
	tasks   []actors.Task
	done    chan struct{} // closed when waiting becomes empty
}

// Attempts whose worker must be located are collected for searchBatchDelay, and then sent to the
// other members together. Those have searchTimeout to reply.
const (
	searchBatchDelay = 20 * time.Millisecond
	searchTimeout    = time.Second
	maxSearchBatch   = 256 // attempts per message
)

// New returns a tracker that knows of no other members yet.
func New(ctx context.Context, host Host, courier Courier, gateway Gateway) *Tracker {
	return &Tracker{
		ctx:         ctx,
		host:        host,
		courier:     courier,
		gateway:     gateway,
		lenders:     map[string]string{},
		tasks:       taskTable{},
		holders:     map[slotID]string{},
		searches:    map[uint64]*search{},
		resumptions: map[string]*resumption{},
	}
}

// HandleDeliver delivers a task that another member has dispatched to a worker of this process.
func (tr *Tracker) HandleDeliver(m *clusterv1.Deliver) { tr.courier.Deliver(decodeTask(m.Task), false) }

// SetLender records the member that has lent a worker to this process's dispatcher. An empty member
// ends the loan.
func (tr *Tracker) SetLender(worker []byte, member string) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	if member == "" {
		delete(tr.lenders, string(worker))
		return
	}
	tr.lenders[string(worker)] = member
}

// Deliver sends an attempt to the member that its worker is connected to. For an attempt that was
// restored from the log, that member is unknown, so Deliver first asks all members.
func (tr *Tracker) Deliver(t actors.Task, restored bool) {
	tr.mu.Lock()
	member := ""
	if !restored {
		member = tr.lenders[string(t.Worker)]
	}
	if tr.host.OwnsJob(t.Job) { // Otherwise DropJobs may have run already, and the entry would leak.
		id := slotID{job: t.Job, slot: t.Slot}
		tr.dropSlot(id)
		tr.tasks.put(t, member)
		tr.holders[id] = string(t.Worker)
	}
	tr.mu.Unlock()
	switch {
	case restored:
		tr.startSearch(t)
	case member == "":
		tr.courier.Deliver(t, false)
	default:
		tr.host.Send(member, &clusterv1.Deliver{Task: encodeTask(t)})
	}
}

// Recall asks every member to recall an attempt, because its worker may be moving between them.
// Recalls are rare.
func (tr *Tracker) Recall(x actors.Recall) {
	tr.courier.Recall(x.Worker, x.Token, x.Reason)
	tr.mu.Lock()
	others := tr.others
	tr.mu.Unlock()
	for _, member := range others {
		tr.host.Send(member, &clusterv1.Recall{Worker: x.Worker, Token: x.Token, Reason: x.Reason})
	}
}

// Release removes an attempt that has ended.
func (tr *Tracker) Release(x actors.Release) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	tr.dropSlot(slotID{job: x.Job, slot: x.Holder.Slot})
}

// dropSlot removes a slot's attempt, whichever worker has it. On a log that cannot fence, a replaced member may have
// ended that attempt, and this process then sees only the effects of a later one. The caller holds mu.
func (tr *Tracker) dropSlot(id slotID) {
	tr.tasks.drop(tr.holders[id], func(t trackedTask) bool { return t.Job == id.job && t.Slot == id.slot })
	delete(tr.holders, id)
}

// DropJobs removes the attempts of jobs whose shards this process no longer owns.
func (tr *Tracker) DropJobs(lost func(job string) bool) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	for worker := range tr.tasks {
		tr.tasks.drop(worker, func(t trackedTask) bool { return lost(t.Job) })
	}
	maps.DeleteFunc(tr.holders, func(id slotID, _ string) bool { return lost(id.job) })
}

// Len returns the number of tracked attempts, plus the number of those whose worker is still being
// located.
func (tr *Tracker) Len() (n int) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	for _, tasks := range tr.tasks {
		n += len(tasks)
	}
	return n + len(tr.searches) + len(tr.searchQueue)
}

// SetMembers replaces the list of other members, and returns those that are new. It searches for
// the workers that were connected to a member that has left, because they may have reconnected to
// another one.
func (tr *Tracker) SetMembers(members []string) (added []string) {
	tr.mu.Lock()
	added = slices.DeleteFunc(slices.Clone(members), func(m string) bool { return slices.Contains(tr.others, m) })
	tr.others = slices.Clone(members)
	var lost []actors.Task
	for _, tasks := range tr.tasks {
		for _, t := range tasks {
			if t.member != "" && !slices.Contains(members, t.member) {
				lost = append(lost, t.Task)
				tr.tasks.locate(t.Task, "")
			}
		}
	}
	for worker, member := range tr.lenders {
		if !slices.Contains(members, member) {
			delete(tr.lenders, worker)
		}
	}
	for _, res := range tr.resumptions {
		for member := range res.waiting {
			if !slices.Contains(members, member) {
				res.markAnswered(member)
			}
		}
	}
	tr.mu.Unlock()
	for _, t := range lost {
		tr.startSearch(t)
	}
	return added
}

// IsMember reports whether an address belongs to another current member.
func (tr *Tracker) IsMember(member string) bool {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	return slices.Contains(tr.others, member)
}

// startSearch queues a search for the gateway that has an attempt's worker. If no gateway has it,
// the local one waits for the worker to reconnect.
func (tr *Tracker) startSearch(t actors.Task) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	tr.searchQueue = append(tr.searchQueue, t)
	if len(tr.searchQueue) == 1 {
		time.AfterFunc(searchBatchDelay, tr.flushSearches)
	}
}

// flushSearches asks the gateways of all members for the workers of the attempts in searchQueue. It
// skips the attempts that have ended or were located meanwhile.
func (tr *Tracker) flushSearches() {
	tr.mu.Lock()
	tasks := slices.DeleteFunc(tr.searchQueue, func(t actors.Task) bool { return !tr.tasks.unlocated(t) })
	others := tr.others
	tr.searchQueue = nil
	tr.mu.Unlock()
	for len(tasks) > 0 {
		part := tasks[:min(len(tasks), maxSearchBatch)]
		tasks = tasks[len(part):]
		tr.searchBatch(part, others)
	}
}

func (tr *Tracker) searchBatch(tasks []actors.Task, others []string) {
	m := new(clusterv1.Restore)
	for _, t := range tasks {
		if tr.gateway.Restore(t) {
			continue
		}
		if len(others) == 0 {
			tr.courier.Deliver(t, true)
			continue
		}
		m.Tasks = append(m.Tasks, encodeTask(t))
		tr.mu.Lock()
		tr.searches[t.Token] = &search{task: t, waiting: len(others)}
		tr.mu.Unlock()
	}
	if len(m.Tasks) == 0 {
		return
	}
	for _, member := range others {
		tr.host.Send(member, m)
	}
	time.AfterFunc(searchTimeout, func() {
		for _, t := range m.Tasks {
			tr.awaitLocally(t.Token)
		}
	})
}

// awaitLocally ends the search for the member that an attempt's worker is connected to. If no
// member has the worker, it hands the attempt to the local gateway, which waits for the worker to
// reconnect.
func (tr *Tracker) awaitLocally(token uint64) {
	tr.mu.Lock()
	r := tr.searches[token]
	delete(tr.searches, token)
	missing := r != nil && tr.tasks.unlocated(r.task)
	tr.mu.Unlock()
	if missing && tr.ctx.Err() == nil {
		tr.courier.Deliver(r.task, true)
	}
}

// HandleRestore answers another member that is trying to locate the workers of some attempts. It
// offers the attempts to the local gateway, and replies with the tokens of those whose workers are
// here.
func (tr *Tracker) HandleRestore(from string, m *clusterv1.Restore) {
	here := new(clusterv1.Restored)
	for _, t := range m.Tasks {
		here.Asked = append(here.Asked, t.GetToken())
		if tr.gateway.Restore(decodeTask(t)) {
			here.Tokens = append(here.Tokens, t.Token)
		}
	}
	tr.host.Send(from, here)
}

// HandleRestored records another member's reply to the question which workers are connected to it.
func (tr *Tracker) HandleRestored(from string, m *clusterv1.Restored) {
	var nowhere []uint64
	tr.mu.Lock()
	for _, token := range m.Asked {
		r := tr.searches[token]
		if r == nil {
			continue
		}
		if slices.Contains(m.Tokens, token) {
			tr.tasks.locate(r.task, from)
			delete(tr.searches, token)
			continue
		}
		r.waiting--
		if r.waiting <= 0 {
			nowhere = append(nowhere, token)
		}
	}
	tr.mu.Unlock()
	for _, token := range nowhere {
		tr.awaitLocally(token)
	}
}

// Resume ends the sessions at other members of a worker that has connected to this process, and
// returns the attempts that the worker still has or should have. It waits for the other members'
// replies until ctx is done.
func (tr *Tracker) Resume(ctx context.Context, worker, session []byte, held []uint64) []actors.Task {
	res := &resumption{waiting: map[string]bool{}, done: make(chan struct{})}
	tr.mu.Lock()
	others := tr.others
	for _, member := range others {
		res.waiting[member] = true
	}
	for _, t := range tr.tasks[string(worker)] { // These were delivered through another member's gateway.
		if t.member != "" {
			res.tasks = append(res.tasks, t.Task)
			tr.tasks.locate(t.Task, "")
		}
	}
	delete(tr.lenders, string(worker))
	if len(others) == 0 {
		tr.mu.Unlock()
		return res.tasks
	}
	tr.resumptions[string(session)] = res
	tr.mu.Unlock()
	for _, member := range others {
		tr.host.Send(member, &clusterv1.Resume{Worker: worker, Session: session, Held: held})
	}
	select {
	case <-res.done:
	case <-ctx.Done():
	}
	tr.mu.Lock()
	defer tr.mu.Unlock()
	delete(tr.resumptions, string(session))
	return res.tasks
}

// HandleResume ends the local session of a worker that has connected to another member, and sends
// that member the worker's attempts.
func (tr *Tracker) HandleResume(from string, m *clusterv1.Resume) {
	tasks := tr.gateway.Yield(m.Worker, m.Session, m.Held)
	answer := &clusterv1.Resumed{Worker: m.Worker, Session: m.Session}
	tr.mu.Lock()
	for _, t := range tasks { // The local gateway had these attempts, and this process may also own their jobs.
		tr.tasks.locate(t, from)
	}
	for token, t := range tr.tasks[string(m.Worker)] {
		// The worker still holds this attempt, but the gateway that delivered it has stopped or is
		// about to, and may not hand it over.
		if t.member != from && slices.Contains(m.Held, token) {
			tasks = append(tasks, t.Task)
			tr.tasks.locate(t.Task, from)
		}
	}
	tr.mu.Unlock()
	for _, t := range tasks {
		answer.Tasks = append(answer.Tasks, encodeTask(t))
	}
	tr.host.Send(from, answer)
}

// HandleResumed passes the attempts in another member's reply to the call of Resume that waits for
// it, if there still is one.
func (tr *Tracker) HandleResumed(from string, m *clusterv1.Resumed) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	res := tr.resumptions[string(m.Session)]
	if res == nil {
		return
	}
	for _, t := range m.Tasks {
		if !slices.ContainsFunc(res.tasks, func(x actors.Task) bool { return x.Token == t.GetToken() }) {
			res.tasks = append(res.tasks, decodeTask(t))
		}
	}
	res.markAnswered(from)
}

// markAnswered records that a member has replied or left. The caller holds the Tracker's mu.
func (res *resumption) markAnswered(from string) {
	if !res.waiting[from] {
		return
	}
	delete(res.waiting, from)
	if len(res.waiting) == 0 {
		close(res.done)
	}
}

func encodeTask(t actors.Task) *clusterv1.Task {
	return &clusterv1.Task{
		Job:                t.Job,
		Slot:               t.Slot,
		Attempt:            t.Attempt,
		Token:              t.Token,
		Worker:             t.Worker,
		Group:              t.Group,
		AckDeadlineUs:      t.AckDeadlineUs,
		ExecutionTimeoutMs: t.ExecutionTimeoutMs,
		Acked:              t.Acked,
		SubmittedUs:        t.SubmittedUs,
		Spec:               t.Spec,
		Policy:             t.Policy,
	}
}

func decodeTask(t *clusterv1.Task) actors.Task {
	return actors.Task{
		Job:                t.GetJob(),
		Slot:               t.GetSlot(),
		Attempt:            t.GetAttempt(),
		Token:              t.GetToken(),
		Worker:             t.GetWorker(),
		Group:              t.GetGroup(),
		AckDeadlineUs:      t.GetAckDeadlineUs(),
		ExecutionTimeoutMs: t.GetExecutionTimeoutMs(),
		Acked:              t.GetAcked(),
		SubmittedUs:        t.GetSubmittedUs(),
		Spec:               t.GetSpec(),
		Policy:             t.GetPolicy(),
	}
}
