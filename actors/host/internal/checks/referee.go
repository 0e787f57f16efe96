package checks

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Referees queues the requests for the referee and runs them: disputes first, then random checks,
// then reviews of accepted verdicts. The samples of pipelines get as much time as all of those.
//
// A request that finds its queue full gets the outcome NO_BUDGET. A disputed job then becomes a dead
// letter, which is better than waiting for ever, and a random check is requested again.
//
// A request whose chunk turns out to be long moves to a second set of queues, which one goroutine
// serves in the same order.
type Referees struct {
	cfg        *Config
	host       Host
	allowances *Allowances
	usage      *usage
	wg         sync.WaitGroup // the goroutines that run starts, directly or through refute

	short, long refereeQueues
	deciding    atomic.Int32  // the short runs in progress, each of which may move to the long queues
	refuting    chan struct{} // a semaphore for the concurrent calls of Refute

	longSample atomic.Pointer[context.CancelFunc] // stops the latest long run for a sample

	chains sync.Map // by job ID, the running *chainCheck that will correct the job if it is wrong

	failing *lru.Cache[string, struct{}] // the pipelines in which the referee has seen the module fail
}

type refereeQueues struct {
	disputes chan request
	checks   chan request
	reviews  chan request // requests to review an accepted verdict
	samples  chan request // unbuffered; the samplers wait here
}

// A request is a job's request, or a run for a sample.
type request struct {
	actors.Referee
	deadline time.Time             // applies while isBrief holds
	run      func(context.Context) // set instead of the other fields for a sample
}

func (q refereeQueues) waiting() int { return len(q.disputes) + len(q.checks) + len(q.reviews) }

func newRefereeQueues(disputes int) refereeQueues {
	return refereeQueues{
		disputes: make(chan request, disputes), checks: make(chan request, checkQueueSize),
		reviews: make(chan request, checkQueueSize), samples: make(chan request),
	}
}

const (
	checkQueueSize       = 4096
	maxConcurrentRefutes = 8
	// cancelPoll is the interval at which a long run, or its wait for the budget, looks whether its job was cancelled.
	cancelPoll = 10 * time.Second
	// briefWait is how long a brief request waits for the referee.
	briefWait = 5 * time.Second
	// sampleGap is how long a sampler may take to send its next request before it loses its turn.
	sampleGap = 20 * time.Millisecond
	// maxSampleCredit limits the time for which samples precede other requests.
	maxSampleCredit = 5 * time.Second
	// maxFailingPipelines limits Referees.failing. Forgetting a pipeline costs one more full run.
	maxFailingPipelines = 1024
)

// Referee mirrors host.Referee, which documents its method.
type Referee interface {
	Run(ctx context.Context, spec *eventv1.JobSpec, check bool) *eventv1.RecordReferee
}

// LongRunner mirrors host.LongRunner, an optional interface of a Referee.
type LongRunner interface {
	RunShort(ctx context.Context, spec *eventv1.JobSpec, check bool) *eventv1.RecordReferee
	RunLong(ctx context.Context, spec *eventv1.JobSpec) *eventv1.RecordReferee
}

// Refuter mirrors host.Refuter, an optional interface of a Referee.
type Refuter interface {
	Refute(ctx context.Context, spec *eventv1.JobSpec, candidates []actors.Candidate) *eventv1.RecordReferee
}

// Spotter mirrors host.Spotter, an optional interface of a Referee.
type Spotter interface {
	HasSpots(ctx context.Context, spec *eventv1.JobSpec) bool
	Spot(ctx context.Context, spec *eventv1.JobSpec, accepted actors.Candidate, seed []byte) *eventv1.RecordReferee
}

func newReferees(cfg *Config, host Host, allowances *Allowances) *Referees {
	failing, _ := lru.New[string, struct{}](maxFailingPipelines) // It fails only for a size below 1.
	return &Referees{
		cfg: cfg, host: host, allowances: allowances, failing: failing, usage: newUsage(),
		short: newRefereeQueues(cfg.RefereeQueue), long: newRefereeQueues(cfg.RefereeQueue),
		refuting: make(chan struct{}, maxConcurrentRefutes),
	}
}

// Request queues a request for the referee. If it is a drawn check, its price is reserved in the allowance.
func (r *Referees) Request(x actors.Referee) {
	r.allowances.reserve(x)
	if r.cfg.Referee == nil {
		r.record(x.Job, &eventv1.RecordReferee{
			Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_NO_BUDGET,
			Detail:  "this orchestrator has no referee",
		})
		return
	}
	r.enqueue(r.short, request{Referee: x, deadline: time.Now().Add(briefWait)})
}

func (r *Referees) enqueue(q refereeQueues, x request) {
	queue := q.disputes
	switch {
	case x.Again:
		queue = q.reviews
	case x.Check != nil || x.Failure:
		queue = q.checks
	}
	select {
	case queue <- x:
	default:
		r.record(x.Job, &eventv1.RecordReferee{
			Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_NO_BUDGET,
			Detail:  "the referee's queue is full",
		})
	}
}

// Capacity returns how many more disputes can be queued, even if all of them turn out to be long.
func (r *Referees) Capacity() int {
	waiting := len(r.short.disputes)
	long := cap(r.long.disputes) - len(r.long.disputes) - waiting - int(r.deciding.Load())
	return max(0, min(cap(r.short.disputes)-waiting, long))
}

func (r *Referees) run(ctx context.Context) {
	for range r.cfg.RefereeRuns {
		r.wg.Go(func() { r.work(ctx, r.short, r.runShort) })
	}
	if _, ok := r.cfg.Referee.(LongRunner); ok {
		r.wg.Go(func() { r.work(ctx, r.long, r.runLong) })
	}
	r.wg.Wait()
}

// work passes the requests that are still wanted to handle, until ctx is done.
func (r *Referees) work(ctx context.Context, q refereeQueues, handle func(context.Context, request)) {
	var credit time.Duration // the time that other requests have had in excess of samples
	var gap time.Duration
	for ctx.Err() == nil {
		x, ok := q.owedSample(credit, gap)
		if !ok {
			x, ok = q.next(ctx)
		}
		if !ok {
			return
		}
		began := time.Now()
		gap = 0
		if x.run != nil {
			x.run(ctx)
			gap = sampleGap
			credit = max(credit-time.Since(began)-time.Millisecond, 0)
			continue
		}
		if balance, wanted := r.allowances.stillWanted(&x.Referee); !wanted {
			r.record(x.Job, &eventv1.RecordReferee{Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_SPARED, Balance: balance})
			continue
		}
		handle(ctx, x)
		r.usage.charge(x.Spec, time.Since(began))
		credit = min(credit+time.Since(began), maxSampleCredit)
	}
}

// owedSample returns a sample's request if samples have credit, and one is waiting or arrives within gap.
func (q refereeQueues) owedSample(credit, gap time.Duration) (x request, ok bool) {
	if credit == 0 {
		return x, false
	}
	select {
	case x = <-q.samples:
		return x, true
	default:
	}
	select {
	case x = <-q.samples:
		return x, true
	case <-time.After(gap):
		return x, false
	}
}

func (r *Referees) runShort(ctx context.Context, x request) {
	if _, long := r.cfg.Referee.(LongRunner); (long || x.Again) && r.cancelled(ctx, x.Job) || r.refute(ctx, x) {
		return
	}
	r.deciding.Add(1)
	defer r.deciding.Add(-1)
	switch verdict := r.decideInTime(ctx, x); {
	case ctx.Err() != nil: // The job repeats the request when it is reopened.
	case verdict == nil:
		r.enqueue(r.long, x)
		if stop := r.longSample.Load(); stop != nil {
			(*stop)()
		}
	default:
		r.recordRun(x, verdict)
	}
}

func (r *Referees) runLong(ctx context.Context, x request) {
	if r.cancelled(ctx, x.Job) {
		return
	}
	if r.isBrief(&x.Referee) {
		r.record(x.Job, notInTime())
		return
	}
	ctx, stop := r.untilCancelled(ctx, x.Job)
	defer stop()
	if verdict := r.cfg.Referee.(LongRunner).RunLong(ctx, x.Spec); ctx.Err() == nil {
		r.recordRun(x, verdict)
	}
}

// untilCancelled returns a context that ends soon after a job is cancelled. The caller MUST call stop.
func (r *Referees) untilCancelled(ctx context.Context, job string) (_ context.Context, stop func()) {
	return until(ctx, func(ctx context.Context) bool { return r.cancelled(ctx, job) })
}

// until returns a context that ends soon after a condition holds. The caller MUST call stop.
func until(ctx context.Context, holds func(context.Context) bool) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var polling sync.WaitGroup
	polling.Go(func() {
		defer cancel()
		for ctxtime.Sleep(ctx, cancelPoll) == nil && !holds(ctx) {
		}
	})
	return ctx, func() {
		cancel()
		polling.Wait()
	}
}

// cancelled reports whether a job was cancelled or deleted after it asked for the referee, which may be hours
// ago. A job that cannot be read is assumed to need the run.
func (r *Referees) cancelled(ctx context.Context, id string) bool {
	state, _, _ := r.host.Inspect(ctx, actors.JobAddress(id))
	s, ok := state.(job.State)
	return ok && (s.Phase == job.Cancelled || s.Deleted != nil)
}

// refute tries to decide a dispute by computing only a part of the chunk. It does so on a separate
// goroutine, because Refute may wait for workers. If the part decides nothing, the request is
// queued again for a run of the whole chunk. refute returns false if the request or the referee
// does not allow a partial run, or if too many are in progress.
func (r *Referees) refute(ctx context.Context, x request) bool {
	refuter, ok := r.cfg.Referee.(Refuter)
	if !ok || len(x.Candidates) < 2 {
		return false
	}
	select {
	case r.refuting <- struct{}{}:
	default:
		return false
	}
	r.wg.Go(func() {
		defer func() { <-r.refuting }()
		verdict := refuter.Refute(ctx, x.Spec, x.Candidates)
		if ctx.Err() != nil {
			return
		}
		if verdict != nil {
			r.record(x.Job, verdict)
			return
		}
		x.Candidates = nil
		select {
		case r.short.disputes <- x:
		case <-ctx.Done():
		}
	})
	return true
}

// isBrief reports whether the votes for a failure stand unless the referee refutes them within briefWait.
// Colluders could end any pipeline of long chunks if that always held, and a module that fails on
// thousands of chunks would occupy the referee for days if it never did. It therefore holds once the
// referee has itself seen a chunk of the pipeline fail.
func (r *Referees) isBrief(x *actors.Referee) bool {
	return x.Brief && r.failing.Contains(runOf(x.Spec))
}

func notInTime() *eventv1.RecordReferee {
	return &eventv1.RecordReferee{
		Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_NO_BUDGET,
		Detail:  "the referee could not compute the chunk in time",
	}
}

// decideInTime is decide with the deadline of a brief request.
func (r *Referees) decideInTime(ctx context.Context, x request) *eventv1.RecordReferee {
	if !r.isBrief(&x.Referee) {
		return r.decide(ctx, &x.Referee)
	}
	ctx, cancel := context.WithDeadline(ctx, x.deadline)
	defer cancel()
	if ctx.Err() == nil {
		ruling := r.decide(ctx, &x.Referee)
		if ruling != nil && ctx.Err() == nil {
			return ruling
		}
	}
	return notInTime()
}

// decide returns nil if the chunk needs a long run.
func (r *Referees) decide(ctx context.Context, x *actors.Referee) *eventv1.RecordReferee {
	if len(x.Spots) > 0 {
		spotter, ok := r.cfg.Referee.(Spotter)
		if !ok || len(x.Candidates) != 1 {
			return &eventv1.RecordReferee{
				Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_FAILED,
				Detail:  "this orchestrator's referee cannot run this spot check",
			}
		}
		return spotter.Spot(ctx, x.Spec, x.Candidates[0], x.Spots)
	}
	check := x.Check != nil || x.Again || x.Failure && r.failing.Contains(runOf(x.Spec))
	if runner, ok := r.cfg.Referee.(LongRunner); ok {
		return runner.RunShort(ctx, x.Spec, check)
	}
	return r.cfg.Referee.Run(ctx, x.Spec, check)
}

func (q refereeQueues) next(ctx context.Context) (x request, ok bool) {
	for _, queue := range []chan request{q.disputes, q.checks} {
		select {
		case x = <-queue:
			return x, true
		default:
		}
	}
	select {
	case x = <-q.disputes:
		return x, true
	case x = <-q.checks:
		return x, true
	case x = <-q.samples:
		return x, true
	case x = <-q.reviews:
		return x, true
	case <-ctx.Done():
		return x, false
	}
}

func (r *Referees) record(job string, verdict *eventv1.RecordReferee) {
	r.host.Tell(actors.JobAddress(job), &eventv1.Command{
		Kind: &eventv1.Command_RecordReferee{RecordReferee: verdict},
	}, nil)
}

// recordRun records the result of a run. If a deletion of the same bytes has erased its output, the run is repeated.
func (r *Referees) recordRun(x request, verdict *eventv1.RecordReferee) {
	r.noteFailure(x.Referee, verdict)
	r.host.Tell(actors.JobAddress(x.Job), &eventv1.Command{
		Kind: &eventv1.Command_RecordReferee{RecordReferee: verdict},
	}, func(_ any, err error) {
		if errors.Is(err, actors.ErrErasing) {
			r.enqueue(r.short, x)
		}
	})
}

// noteFailure remembers that the referee has seen a module fail. The failure of a segment does not count, because its
// state may be forged.
func (r *Referees) noteFailure(x actors.Referee, verdict *eventv1.RecordReferee) {
	fails := verdict.Status != eventv1.ResultStatus_RESULT_STATUS_OK || verdict.Misfit != 0
	if x.Failure && fails && verdict.Outcome == eventv1.RefereeOutcome_REFEREE_OUTCOME_DECIDED && x.Spec.GetSegment() == nil {
		r.failing.Add(runOf(x.Spec), struct{}{})
	}
}

// runOf names a job's pipeline or, without one, the tenant's jobs with the same module.
func runOf(spec *eventv1.JobSpec) string {
	return cmp.Or(spec.GetPipeline(), string(spec.GetModule())+spec.GetTenant())
}
