package host

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/shardy-network/orchestrator/actors"
	clusterv1 "github.com/shardy-network/orchestrator/proto/shardy/cluster/v1"
)

// afar looks after the attempts that workers of other doors have in their hands: the courier reaches only those of this
// one.
type afar struct {
	host *Host
	pid  *actor.PID // the clerk

	questions questions

	mu          sync.Mutex
	others      []string               // addresses of the other processes
	lenders     map[string]string      // by worker: the process that has lent it
	tasks       taskTable              // the open attempts of this process's shards
	searchQueue []actors.Task          // that are asked for with the next message
	searches    map[uint64]*search     // by token: nobody has said yet that he has its worker
	resumptions map[string]*resumption // by session: what other processes say of a worker that has come here
}

// farTask is an open attempt, and the member that its worker is connected to.
type trackedTask struct {
	actors.Task
	member string // the member's address; empty: this process, or not known yet
}

// farTasks are attempts by worker and token. Only the effects of a slot add an entry or remove it, so a late message from
// another member cannot bring back an attempt that has ended.
type taskTable map[string]map[uint64]trackedTask

func (f taskTable) put(t actors.Task, at string) {
	w := f[string(t.Worker)]
	if w == nil {
		w = map[uint64]trackedTask{}
		f[string(t.Worker)] = w
	}
	w[t.Token] = trackedTask{t, at}
}

// locate records where the worker of an attempt is, if the attempt is still open.
func (f taskTable) locate(t actors.Task, at string) {
	if known, open := f[string(t.Worker)][t.Token]; open {
		f.put(known.Task, at)
	}
}

// unlocated reports whether an attempt is open and no other member is known to have its worker.
func (f taskTable) unlocated(t actors.Task) bool {
	known, open := f[string(t.Worker)][t.Token]
	return open && known.member == ""
}

// drop removes those attempts of a worker that the predicate selects.
func (f taskTable) drop(worker string, selected func(trackedTask) bool) {
	maps.DeleteFunc(f[worker], func(_ uint64, t trackedTask) bool { return selected(t) })
	if len(f[worker]) == 0 {
		delete(f, worker)
	}
}

// restore is an attempt whose worker is looked for.
type search struct {
	task    actors.Task
	waiting int // processes that have not answered
}

// visit collects the attempts of a worker that has come from elsewhere.
type resumption struct {
	waiting map[string]bool
	tasks   []actors.Task
	done    chan struct{} // closed when nobody is waited for
}

// The times of questions to the other processes.
const (
	searchBatchDelay = 20 * time.Millisecond
	searchTimeout    = time.Second
	maxSearchBatch   = 256 // attempts in one message
)

// clerkActor is the name of the actor that hears what processes tell each other of workers and shards.
const clerkActor = "clerk"

func newAfar(h *Host) *afar {
	a := &afar{
		host: h, lenders: map[string]string{}, tasks: taskTable{}, searches: map[uint64]*search{}, resumptions: map[string]*resumption{},
	}
	a.pid = h.spawn(clerkActor, a.receive)
	return a
}

func (a *afar) receive(ctx actor.Context) {
	h, from := a.host, addressOf(ctx.Sender())
	switch m := ctx.Message().(type) {
	case *clusterv1.Beat:
		h.cfg.Cluster.Heard(from, m)
	case *clusterv1.Retire:
		h.cfg.Cluster.Retire()
	case *clusterv1.Released:
		h.placer.handedOver(from, m.Shards)
	case *clusterv1.Deliver:
		h.pool.Go(func() { h.cfg.Courier.Deliver(decodeTask(m.Task), false) })
	case *clusterv1.Recall:
		h.cfg.Courier.Recall(m.Worker, m.Token, m.Reason)
	case *clusterv1.Restore:
		h.pool.Go(func() { a.restoreFor(from, m) })
	case *clusterv1.Restored:
		a.restored(from, m)
	case *clusterv1.Resume:
		h.pool.Go(func() { a.yield(from, m) })
	case *clusterv1.Resumed:
		a.resumed(from, m)
	case *clusterv1.Explain:
		h.pool.Go(func() { a.explainFor(from, m) })
	case *clusterv1.Explained:
		a.questions.answered(m)
	}
}

func (a *afar) send(to string, m any) {
	a.host.system.Root.RequestWithCustomSender(actor.NewPID(to, clerkActor), m, a.pid)
}

// lent notes which process has a worker that the dispatcher gives tasks to; an empty one: it is given none any more.
func (a *afar) lent(worker []byte, at string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if at == "" {
		delete(a.lenders, string(worker))
		return
	}
	a.lenders[string(worker)] = at
}

// deliver hands an attempt to the member that has its worker.
func (a *afar) deliver(t actors.Task, restored bool) {
	a.mu.Lock()
	at := ""
	if !restored {
		at = a.lenders[string(t.Worker)]
	}
	if a.host.Near(actors.JobAddress(t.Job)) { // else dropShards may have run already
		a.tasks.put(t, at)
	}
	a.mu.Unlock()
	switch {
	case restored:
		a.startSearch(t)
	case at == "":
		a.host.cfg.Courier.Deliver(t, false)
	default:
		a.send(at, &clusterv1.Deliver{Task: encodeTask(t)})
	}
}

// recall tells every member to recall an attempt, because its worker may be moving between them. Recalls are rare.
func (a *afar) recall(x actors.Recall) {
	a.host.cfg.Courier.Recall(x.Worker, x.Token, x.Reason)
	a.mu.Lock()
	others := a.others
	a.mu.Unlock()
	for _, at := range others {
		a.send(at, &clusterv1.Recall{Worker: x.Worker, Token: x.Token, Reason: x.Reason})
	}
}

// over forgets an attempt that has ended.
func (a *afar) over(x actors.Release) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.tasks.drop(string(x.Holder.Worker), func(t trackedTask) bool { return t.Job == x.Job && t.Slot == x.Holder.Slot })
}

// dropShards forgets the attempts of shards that this process no longer owns.
func (a *afar) dropShards(shards []int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for worker := range a.tasks {
		a.tasks.drop(worker, func(t trackedTask) bool {
			return slices.Contains(shards, a.host.shardOf(actors.JobAddress(t.Job)).index)
		})
	}
}

// pending counts the attempts that are tracked.
func (a *afar) pending() (n int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, tasks := range a.tasks {
		n += len(tasks)
	}
	return n + len(a.searches) + len(a.searchQueue)
}

// peers takes note of who is there. What workers of a process have that is gone is looked for at the others: they may
// have come there.
func (a *afar) peers(members []string) {
	a.mu.Lock()
	for _, at := range members {
		if !slices.Contains(a.others, at) {
			a.host.system.Root.Send(a.host.abroad.pid, &watchPeer{at})
		}
	}
	a.others = slices.Clone(members)
	var lost []actors.Task
	for _, tasks := range a.tasks {
		for _, t := range tasks {
			if t.member != "" && !slices.Contains(members, t.member) {
				lost = append(lost, t.Task)
				a.tasks.locate(t.Task, "")
			}
		}
	}
	for worker, at := range a.lenders {
		if !slices.Contains(members, at) {
			delete(a.lenders, worker)
		}
	}
	for _, v := range a.resumptions {
		for at := range v.waiting {
			if !slices.Contains(members, at) {
				v.markAnswered(at)
			}
		}
	}
	a.mu.Unlock()
	for _, t := range lost {
		a.startSearch(t)
	}
	a.host.toDispatcher(&membersChanged{slices.Clone(members)})
}

// has reports whether a process is a member.
func (a *afar) has(at string) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Contains(a.others, at)
}

// restore looks for the door that has an attempt's worker. When none has, the worker is awaited at this one.
func (a *afar) startSearch(t actors.Task) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.searchQueue = append(a.searchQueue, t)
	if len(a.searchQueue) == 1 {
		time.AfterFunc(searchBatchDelay, a.flushSearches)
	}
}

// askAll asks every process for the workers of what was restored.
func (a *afar) flushSearches() {
	a.mu.Lock()
	tasks := slices.DeleteFunc(a.searchQueue, func(t actors.Task) bool { return !a.tasks.unlocated(t) })
	others := a.others
	a.searchQueue = nil
	a.mu.Unlock()
	for len(tasks) > 0 {
		part := tasks[:min(len(tasks), maxSearchBatch)]
		tasks = tasks[len(part):]
		a.searchBatch(part, others)
	}
}

func (a *afar) searchBatch(tasks []actors.Task, others []string) {
	m := new(clusterv1.Restore)
	for _, t := range tasks {
		if a.host.cfg.Cluster.Door.Restore(t) {
			continue
		}
		if len(others) == 0 {
			a.host.cfg.Courier.Deliver(t, true)
			continue
		}
		m.Tasks = append(m.Tasks, encodeTask(t))
		a.mu.Lock()
		a.searches[t.Token] = &search{t, len(others)}
		a.mu.Unlock()
	}
	if len(m.Tasks) == 0 {
		return
	}
	for _, at := range others {
		a.send(at, m)
	}
	time.AfterFunc(searchTimeout, func() {
		for _, t := range m.Tasks {
			a.awaitLocally(t.Token)
		}
	})
}

// awaitHere keeps an attempt at this door until its worker comes back.
func (a *afar) awaitLocally(token uint64) {
	a.mu.Lock()
	r := a.searches[token]
	delete(a.searches, token)
	missing := r != nil && a.tasks.unlocated(r.task)
	a.mu.Unlock()
	if missing && a.host.ctx.Err() == nil {
		a.host.cfg.Courier.Deliver(r.task, true)
	}
}

// restoreFor answers a process that has taken over attempts: which of their workers are here.
func (a *afar) restoreFor(from string, m *clusterv1.Restore) {
	here := new(clusterv1.Restored)
	for _, t := range m.Tasks {
		here.Asked = append(here.Asked, t.GetToken())
		if a.host.cfg.Cluster.Door.Restore(decodeTask(t)) {
			here.Tokens = append(here.Tokens, t.Token)
		}
	}
	a.send(from, here)
}

// restored takes the answer.
func (a *afar) restored(from string, m *clusterv1.Restored) {
	var nowhere []uint64
	a.mu.Lock()
	for _, token := range m.Asked {
		r := a.searches[token]
		if r == nil {
			continue
		}
		if slices.Contains(m.Tokens, token) {
			a.tasks.locate(r.task, from)
			delete(a.searches, token)
			continue
		}
		if r.waiting--; r.waiting <= 0 {
			nowhere = append(nowhere, token)
		}
	}
	a.mu.Unlock()
	for _, token := range nowhere {
		a.awaitLocally(token)
	}
}

// Elsewhere ends a worker's sessions at other processes, because it has come here, and returns the attempts that it still
// has, or should have. It waits for the others' answers until ctx ends.
func (h *Host) Elsewhere(ctx context.Context, worker, session []byte, held []uint64) []actors.Task {
	a := h.afar
	v := &resumption{waiting: map[string]bool{}, done: make(chan struct{})}
	a.mu.Lock()
	others := a.others
	for _, at := range others {
		v.waiting[at] = true
	}
	for _, t := range a.tasks[string(worker)] { // given to it through another door
		if t.member != "" {
			v.tasks = append(v.tasks, t.Task)
			a.tasks.locate(t.Task, "")
		}
	}
	delete(a.lenders, string(worker))
	if len(others) == 0 {
		a.mu.Unlock()
		return v.tasks
	}
	a.resumptions[string(session)] = v
	a.mu.Unlock()
	for _, at := range others {
		a.send(at, &clusterv1.Resume{Worker: worker, Session: session, Held: held})
	}
	select {
	case <-v.done:
	case <-ctx.Done():
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.resumptions, string(session))
	return v.tasks
}

// yield answers a process that a worker has come to.
func (a *afar) yield(from string, m *clusterv1.Resume) {
	tasks := a.host.cfg.Cluster.Door.Yield(m.Worker, m.Session, m.Held)
	answer := &clusterv1.Resumed{Worker: m.Worker, Session: m.Session}
	a.mu.Lock()
	for _, t := range tasks { // they were at this door, and may be this process's own
		a.tasks.locate(t, from)
	}
	for token, t := range a.tasks[string(m.Worker)] {
		if t.member != from && slices.Contains(m.Held, token) { // its door has ended, or is about to
			tasks = append(tasks, t.Task)
			a.tasks.locate(t.Task, from)
		}
	}
	a.mu.Unlock()
	for _, t := range tasks {
		answer.Tasks = append(answer.Tasks, encodeTask(t))
	}
	a.send(from, answer)
}

func (a *afar) resumed(from string, m *clusterv1.Resumed) {
	a.mu.Lock()
	defer a.mu.Unlock()
	v := a.resumptions[string(m.Session)]
	if v == nil {
		return
	}
	for _, t := range m.Tasks {
		if !slices.ContainsFunc(v.tasks, func(x actors.Task) bool { return x.Token == t.GetToken() }) {
			v.tasks = append(v.tasks, decodeTask(t))
		}
	}
	v.markAnswered(from)
}

// heard notes that a process has answered. The caller holds the mutex of afar.
func (v *resumption) markAnswered(from string) {
	if !v.waiting[from] {
		return
	}
	delete(v.waiting, from)
	if len(v.waiting) == 0 {
		close(v.done)
	}
}

func encodeTask(t actors.Task) *clusterv1.Task {
	return &clusterv1.Task{
		Job: t.Job, Slot: t.Slot, Attempt: t.Attempt, Token: t.Token, Worker: t.Worker, Group: t.Group, AckDeadlineUs: t.AckDeadlineUs,
		ExecutionTimeoutMs: t.ExecutionTimeoutMs, Acked: t.Acked, Spec: t.Spec, Policy: t.Policy,
	}
}

func decodeTask(t *clusterv1.Task) actors.Task {
	return actors.Task{
		Job: t.GetJob(), Slot: t.GetSlot(), Attempt: t.GetAttempt(), Token: t.GetToken(), Worker: t.GetWorker(), Group: t.GetGroup(),
		AckDeadlineUs: t.GetAckDeadlineUs(), ExecutionTimeoutMs: t.GetExecutionTimeoutMs(), Acked: t.GetAcked(), Spec: t.GetSpec(),
		Policy: t.GetPolicy(),
	}
}
