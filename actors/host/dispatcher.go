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

// The dispatcher is the actor around the pure dispatch.Matcher, which assigns slots to workers.
// Each process has one. It has no stream. After a restart it is rebuilt from the effects that jobs
// and slots repeat, and from the waiting jobs that a recoveryScan reads from the log.
type dispatcher struct {
	host    *Host
	matcher *dispatch.Matcher
	// jobs is keyed by job ID. It omits the waiting jobs that are not in memory, which only the
	// matcher knows.
	jobs     map[string]*openJob
	loading  map[string]*loadingJob // by job ID
	loans    *lending.Loans         // set if the mode is clustered
	placeDue bool                   // the matcher has changed, and a placeNow message is in the mailbox
	key      keyState
	keyTimer *time.Timer // limits the time for which placements wait for the secret key; see keyState
}

// An openJob holds the data that the dispatcher sends to the slots of a job.
type openJob struct {
	context *taskContext // nil if the job must be loaded to get it
	since   time.Time
	placed  uint64 // bit n is set if slot n (below 64) was dispatched before, so that its stream is not empty
}

// Messages to the dispatcher, in addition to the effects of jobs and slots.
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
	workerTransferred struct {
		key    []byte
		rate   uint64
		moving bool
	}
	placeNow       struct{}
	workerGone     struct{ key []byte }
	dispatchFailed struct {
		job    string
		holder actors.Holder
	}
	dispatchQuery struct{ run func(*dispatcher) }
)

// matchBatch is the number of placements that are taken from the matcher at a time.
const matchBatch = 64

// toDispatcher sends a message to the dispatcher's actor. It does not block.
func (h *Host) toDispatcher(message any) { h.system.Root.Send(h.dispatch, message) }

func (h *Host) spawnDispatcher() *actor.PID {
	d := &dispatcher{
		host:    h,
		matcher: dispatch.New(h.cfg.Dispatch),
		jobs:    map[string]*openJob{},
		loading: map[string]*loadingJob{},
	}
	if h.clustered() {
		d.loans = lending.New(lendingHost{h}, d.matcher, h.cfg.Shards, h.cfg.Cluster.Held)
	}
	return h.spawn(dispatcherActor, d.Receive)
}

// Receive applies a message to the matcher and dispatches the slots that can be placed. The mailbox
// has no limit of its own: each sender has at most a few messages in flight per open slot or
// session.
func (d *dispatcher) Receive(ctx actor.Context) {
	if d.host.clustered() && d.receiveInCluster(ctx) {
		d.place()
		return
	}
	switch ctx.Message().(type) {
	// Place slots first, so that the handlers of these messages see no waiting slot that has an
	// idle worker. The exception is while placements wait for their secret key; see keyState.
	case placeNow, *evictionQuery, *abandonCheck, *dispatchQuery:
		if d.placeDue {
			d.placeDue = false
			d.place()
		}
	}
	switch m := ctx.Message().(type) {
	case actors.Seek:
		d.requireKey(m.Policy)
		d.matcher.Advance(d.host.monotonicUs())
		d.seek(m)
	case *recoveredJob:
		d.requireKey(m.seek.Policy)
		d.enqueueRecovered(m)
	case *avoidWorkers:
		d.matcher.Avoid(m.pipeline, m.workers)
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
		d.matcher.Advance(d.host.monotonicUs())
		d.matcher.Hold(m)
	case actors.Withdraw:
		d.matcher.Withdraw(m)
	case actors.Release:
		d.release(m)
	case actors.Forget:
		delete(d.jobs, m.Job)
		delete(d.loading, m.Job)
		d.matcher.Forget(m.Job)
	case *workerReady:
		d.matcher.Advance(d.host.monotonicUs())
		d.matcher.Pardon(m.worker.Key)
		d.matcher.Ready(m.worker)
	case *workerCredits:
		d.matcher.Advance(d.host.monotonicUs())
		d.matcher.Credits(m.key, m.n)
	case *workerDrain:
		d.matcher.Drain(m.key, m.on)
	case *workerTransferred:
		d.matcher.Advance(d.host.monotonicUs())
		d.matcher.Transferred(m.key, m.rate, m.moving)
		return
	case *workerGone:
		d.matcher.Advance(d.host.monotonicUs())
		d.matcher.Gone(m.key)
	case matcherUpdate:
		d.matcher.Advance(d.host.monotonicUs())
		m(d.matcher)
	case *lateResult:
		d.handleLateResult(m)
	case *dispatchFailed:
		d.handleFailure(m)
	case *abandonCheck:
		d.abandon(m)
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
	d.matcher.Advance(d.host.monotonicUs())
	if !d.host.clustered() {
		d.matcher.Release(r)
		return
	}
	before := d.matcher.InFlight(r.Holder.Worker)
	d.matcher.Release(r)
	if d.matcher.InFlight(r.Holder.Worker) < before {
		d.loans.AttemptEnded(r)
	}
}

// placeSoon places slots after the messages that are already in the mailbox, so that the slots of a
// job are usually dispatched together. A cluster member places after every message.
func (d *dispatcher) placeSoon() {
	switch {
	case d.host.clustered():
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
	if d.matcher.HasContinuations() {
		d.matcher.ExpectWorkers(h.workersExcused() || h.loansDelayed())
	}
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
	if h.clustered() && lending.IsForeign(p.Job) {
		d.loans.Lend(p)
		return
	}
	job := d.jobs[p.Job]
	if job == nil { // The job was evicted while it waited.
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
		task: job.context,
		onReply: func(_ any, err error) {
			if err != nil {
				h.toDispatcher(&dispatchFailed{job: p.Job, holder: holder})
			}
		},
	}
	if req.task == nil {
		h.loadJobAndDispatch(p.Job, req)
		return
	}
	h.route(req)
}

// retryDispatch is the wait before a slot that refused a command of the dispatcher is asked for its
// state.
const retryDispatch = 250 * time.Millisecond

// handleFailure frees the worker of a dispatch that failed, and asks the slot to report its state.
// A slot that is still waiting then asks for a worker again; a closed one does not.
func (d *dispatcher) handleFailure(m *dispatchFailed) {
	d.matcher.Release(actors.Release{Job: m.job, Holder: m.holder})
	h := d.host
	h.counters.dispatchFailed.Add(1)
	time.AfterFunc(retryDispatch, func() {
		h.Tell(actors.SlotAddress(m.job, m.holder.Slot), &eventv1.Command{
			Kind: &eventv1.Command_OpenSlot{OpenSlot: &eventv1.OpenSlot{}},
		}, nil)
	})
}

// WorkerReady notifies the dispatcher that an admitted worker is connected, or that its properties
// have changed.
func (h *Host) WorkerReady(w dispatch.Worker) { h.toDispatcher(&workerReady{w}) }

// WorkerCredits sets the number of tasks that a worker accepts at once.
func (h *Host) WorkerCredits(key []byte, n uint32) {
	h.toDispatcher(&workerCredits{key: key, n: n})
}

// WorkerWithheld tells the dispatcher why a worker has no credits. See dispatch.Matcher.Withheld.
func (h *Host) WorkerWithheld(key []byte, reason string) {
	h.toDispatcher(matcherUpdate(func(m *dispatch.Matcher) { m.Withheld(key, reason) }))
}

// DemandFor returns the demand for a worker among the jobs that this process's dispatcher knows.
func (h *Host) DemandFor(ctx context.Context, w dispatch.Worker) (dispatch.Demand, error) {
	return query(ctx, h, func(d *dispatcher) dispatch.Demand { return d.matcher.Demand(w) })
}

// WorkerDrain stops or resumes dispatching to a worker. The worker may finish the tasks that it
// has.
func (h *Host) WorkerDrain(key []byte, on bool) {
	h.toDispatcher(&workerDrain{key: key, on: on})
}

// WorkerTransferred tells the dispatcher the measured throughput to a worker, and whether a transfer
// is making progress, so that it does not mistake a slow link for a stall.
func (h *Host) WorkerTransferred(key []byte, bytesPerSecond uint64, moving bool) {
	h.toDispatcher(&workerTransferred{key: key, rate: bytesPerSecond, moving: moving})
}

// WorkerGone notifies the dispatcher that a worker's session has ended. The gateway that had the
// session is responsible for taking the worker's attempts away.
func (h *Host) WorkerGone(key []byte) { h.toDispatcher(&workerGone{key}) }

// Explain returns sentences that say why the slots of a job are waiting.
func (h *Host) Explain(ctx context.Context, job string) ([]string, error) {
	lines, err := h.explain(ctx, job)
	if since, away := h.health.outageSince(); away && err == nil {
		// Released clients recognise this sentence by its first five words.
		lines = append([]string{
			fmt.Sprintf("the event log is away for %s; all work waits until it is available again",
				time.Since(since).Round(time.Second)),
		}, lines...)
	}
	return lines, err
}

// explain asks the dispatcher that has the job, which may be another member's.
func (h *Host) explain(ctx context.Context, job string) ([]string, error) {
	if h.clustered() && !h.member.OwnsJob(job) {
		return h.member.explain(ctx, job)
	}
	return h.explainLocal(ctx, job)
}

func (h *Host) explainLocal(ctx context.Context, job string) ([]string, error) {
	return query(ctx, h, func(d *dispatcher) []string { return d.matcher.Explain(job) })
}

// query runs ask on the dispatcher's actor and returns its result.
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
