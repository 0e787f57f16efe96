package host

import (
	"context"
	"fmt"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/dispatch"
	"github.com/shardy-network/orchestrator/actors/host/internal/lending"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// dispatcher is the actor around the pure matcher: one a process, no stream of its own, rebuilt at start from what
// jobs and slots repeat, and a survey finds.
type dispatcher struct {
	host     *Host
	matcher  *dispatch.Matcher
	jobs     map[string]*openJob    // by id: those that are new, and those that were dispatched
	loading  map[string]*loadingJob // by job
	loans    *lending.Loans         // nil: there are no other processes
	placeDue bool                   // there was news since it placed last
	key      keyState
	keyTimer *time.Timer // ends the wait while key is keyAwaited
}

// openJob is what slots of a job are told on dispatch.
type openJob struct {
	context *jobContext // nil: the job is asked
	since   time.Time
	placed  uint64 // bit per slot below 64 that was dispatched before: its stream is not empty
}

// What the dispatcher is told beside the effects of jobs and slots.
type (
	workerReady   struct{ worker dispatch.Worker }
	workerCredits struct {
		key []byte
		n   uint32
	}
	workerDrain struct {
		key []byte
		on  bool
	}
	placeNow       struct{}
	workerGone     struct{ key []byte }
	dispatchFailed struct {
		job    string
		holder actors.Holder
	}
	dispatchQuery struct{ run func(*dispatcher) }
)

// matchBatch bounds the placements made per message, so that a long queue cannot hold up the mailbox.
const matchBatch = 64

// toDispatcher sends a message to the dispatcher's actor. It does not block.
func (h *Host) toDispatcher(message any) { h.system.Root.Send(h.dispatch, message) }

func (h *Host) spawnDispatcher() *actor.PID {
	d := &dispatcher{host: h, matcher: dispatch.New(h.cfg.Dispatch), jobs: map[string]*openJob{}, loading: map[string]*loadingJob{}}
	if h.mode.clustered() {
		d.loans = lending.New(lendingHost{h}, d.matcher, h.cfg.Shards, h.cfg.Cluster.Held)
	}
	return h.spawn(dispatcherActor, d.Receive)
}

// Receive takes news and places what can be placed. Its mailbox is bounded by its senders: each has at most a few
// messages per open slot or session under way.
func (d *dispatcher) Receive(ctx actor.Context) {
	if d.host.mode.clustered() && d.receiveInCluster(ctx) {
		d.place()
		return
	}
	switch ctx.Message().(type) {
	case placeNow, *evictionQuery, *abandonCheck, *dispatchQuery: // nobody is shown a slot that waits for no reason
		if d.placeDue {
			d.placeDue = false
			d.place()
		}
	}
	switch m := ctx.Message().(type) {
	case actors.Seek:
		d.requireKey(m.Policy)
		d.seek(m)
	case *recoveredJob:
		d.requireKey(m.seek.Policy)
		d.enqueueRecovered(m)
	case *newDrawKey:
		d.useKey(m)
	case keyWaitExpired:
		d.key = keySettled
	case *evictionQuery:
		m.jobs <- d.jobsToEvict(time.Now())
		return
	case *loadingJob:
		d.beginLoading(m)
	case *slotReported:
		d.slotReported(m)
	case actors.Hold:
		d.matcher.Hold(m)
	case actors.Release:
		d.release(m)
	case actors.Forget:
		delete(d.jobs, m.Job)
		delete(d.loading, m.Job)
		d.matcher.Forget(m.Job)
	case *workerReady:
		d.matcher.Ready(m.worker)
	case *workerCredits:
		d.matcher.Credits(m.key, m.n)
	case *workerDrain:
		d.matcher.Drain(m.key, m.on)
	case *workerGone:
		d.matcher.Gone(m.key)
	case *dispatchFailed:
		d.handleFailure(m)
	case *abandonCheck:
		d.abandon(m.timeout)
		return
	case *dispatchQuery:
		m.run(d)
		return
	default:
		return
	}
	d.placeSoon()
}

// release frees the credit of an attempt that has ended. A slot may repeat its Release, which then frees nothing.
func (d *dispatcher) release(r actors.Release) {
	d.noteReturned(r)
	if !d.host.mode.clustered() || r.Returned {
		d.matcher.Release(r)
		return
	}
	before := d.matcher.InFlight(r.Holder.Worker)
	d.matcher.Release(r)
	if d.matcher.InFlight(r.Holder.Worker) < before {
		d.loans.ReturnOne(r.Holder.Worker)
	}
}

// placeSoon places when the news that waits already has been heard: a job's slots then mostly go out together. Processes that
// lend each other workers act on each piece of news.
func (d *dispatcher) placeSoon() {
	switch {
	case d.host.mode.clustered():
		d.place()
	case !d.placeDue:
		d.placeDue = true
		d.host.toDispatcher(placeNow{})
	}
}

func (d *dispatcher) place() {
	if d.key == keyAwaited {
		return
	}
	h := d.host
	for {
		placements := d.matcher.Match(h.head.Load(), h.monotonicUs(), matchBatch)
		for _, p := range placements {
			d.dispatch(p)
		}
		if len(placements) < matchBatch {
			return
		}
	}
}

func (d *dispatcher) dispatch(p dispatch.Placement) {
	h := d.host
	if h.mode.clustered() && lending.IsForeign(p.Job) {
		d.loans.Lend(p)
		return
	}
	job := d.jobs[p.Job]
	if job == nil { // it has waited in line, and left memory
		job = new(openJob)
		d.jobs[p.Job] = job
	}
	load := loadIfNeeded
	if p.Slot < 64 && job.placed&(1<<p.Slot) == 0 {
		load = assumeEmpty
	}
	job.placed |= 1 << (p.Slot & 63)
	holder := actors.Holder{Slot: p.Slot, Worker: p.Dispatch.Worker, Group: p.Dispatch.Group}
	req := &request{
		to:   actors.SlotAddress(p.Job, p.Slot),
		id:   events.NewCommandID([]byte("dispatch"), []byte(p.Job), p.Dispatch.Seed),
		cmd:  &eventv1.Command{Kind: &eventv1.Command_DispatchSlot{DispatchSlot: p.Dispatch}},
		kind: kindDispatch,
		load: load,
		job:  job.context,
		onReply: func(_ any, err error) {
			if err != nil {
				h.toDispatcher(&dispatchFailed{p.Job, holder})
			}
		},
	}
	if req.job == nil {
		h.loadJobAndDispatch(p.Job, req)
		return
	}
	h.route(req)
}

// retryDispatch is the pause before a slot that refused a dispatch is asked for its state.
const retryDispatch = 250 * time.Millisecond

// failed frees the worker. The job is asked whether it still wants the slot: a slot that refused because it is closed
// is not sought again.
func (d *dispatcher) handleFailure(m *dispatchFailed) {
	d.matcher.Release(actors.Release{Job: m.job, Holder: m.holder})
	h := d.host
	h.counters.dispatchFailed.Add(1)
	time.AfterFunc(retryDispatch, func() {
		h.Tell(actors.SlotAddress(m.job, m.holder.Slot), &eventv1.Command{Kind: &eventv1.Command_OpenSlot{OpenSlot: &eventv1.OpenSlot{}}}, nil)
	})
}

// WorkerReady tells the dispatcher of an admitted, connected worker, or of a change in one.
func (h *Host) WorkerReady(w dispatch.Worker) { h.toDispatcher(&workerReady{w}) }

// WorkerCredits sets how many tasks a worker is willing to hold at once.
func (h *Host) WorkerCredits(key []byte, n uint32) {
	h.toDispatcher(&workerCredits{key, n})
}

// WorkerDrain stops, or takes up again, dispatching to a worker; what it holds it may finish.
func (h *Host) WorkerDrain(key []byte, on bool) {
	h.toDispatcher(&workerDrain{key, on})
}

// WorkerGone tells the dispatcher that a worker's session ended. Its slots are stripped by whoever held the session.
func (h *Host) WorkerGone(key []byte) { h.toDispatcher(&workerGone{key}) }

// Explain says why a job's slots wait, in words.
func (h *Host) Explain(ctx context.Context, job string) ([]string, error) {
	lines, err := h.explain(ctx, job)
	if since, away := h.health.outageSince(); away && err == nil {
		lines = append([]string{fmt.Sprintf("the event log is away for %s; everything waits for it", time.Since(since).Round(time.Second))}, lines...)
	}
	return lines, err
}

// explain asks the dispatcher that has the job, which may be another member's.
func (h *Host) explain(ctx context.Context, job string) ([]string, error) {
	if h.mode.clustered() && !h.member.OwnsJob(job) {
		return h.member.explain(ctx, job)
	}
	return h.explainLocal(ctx, job)
}

func (h *Host) explainLocal(ctx context.Context, job string) ([]string, error) {
	return query(ctx, h, func(d *dispatcher) []string { return d.matcher.Explain(job) })
}

// query runs ask on the dispatcher's actor.
func query[T any](ctx context.Context, h *Host, ask func(*dispatcher) T) (T, error) {
	ch := make(chan T, 1)
	h.toDispatcher(&dispatchQuery{func(d *dispatcher) { ch <- ask(d) }})
	var zero T
	select {
	case v := <-ch:
		return v, nil
	case <-ctx.Done():
		return zero, context.Cause(ctx)
	case <-h.ctx.Done():
		return zero, ErrStopped
	}
}
