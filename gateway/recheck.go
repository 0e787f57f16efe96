package gateway

import (
	"errors"
	"runtime"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/shardy-network/orchestrator/actors/admission"
	"github.com/shardy-network/orchestrator/actors/dispatch"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/gateway/internal/tasktable"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// An admitted worker is benchmarked again for two reasons, and keeps its tier and its tasks in both
// cases. A recheck may raise the tier of a worker that has not proven its claims. A remeasurement may
// lower the tier of one whose tasks are slow.
//
// A challenge waits for a sandbox behind the worker's tasks, and that wait is part of the measured
// time. A slow answer therefore means something only if the worker was paused and had a free core.
//
// On a busy machine, a recheck takes many seconds and does not prove the claims, so it is repeated. Rechecks therefore
// yield to work, before they start and between their challenges. See minRest.

// errStillBusy ends a repeated benchmark of a worker whose tasks take too long to wait for.
var errStillBusy = errors.New("gateway: the worker is still busy with its tasks")

// pauseUntilIdle stops dispatching to the worker until unpause or its next admission, and waits for
// a limited time until it has no tasks.
func (q *qualifier) pauseUntilIdle() error {
	if !q.work.pause() || !q.waitUntilIdle() {
		return errSessionEnded
	}
	if q.work.taskCount() > 0 {
		return errStillBusy
	}
	return nil
}

// recheckSchedule times the rechecks of a worker. The session's lock guards all fields.
type recheckSchedule struct {
	wanted bool        // the worker was below its claims at its last admission
	since  time.Time   // the first admission in this session
	count  int         // rechecks that have started since the worker last reached its claims
	timer  *time.Timer // starts the next recheck; nil until first needed

	ended       time.Time     // the end of the last benchmark or recheck
	took        time.Duration // the time that its challenges needed
	untestedGPU bool          // the worker claims a GPU that has not been measured
}

const (
	// fullBenchmarksPerSecond limits the orchestrator's CPU time for challenges beyond the first tier to about a fifth
	// of a core.
	fullBenchmarksPerSecond = 25
	// maxRecheckDoublings is how often the delay between rechecks doubles.
	maxRecheckDoublings = 15
	// firstTaskTime limits how long a recheck waits for the first task of a worker.
	firstTaskTime = 10 * time.Second
	// gpuDrainTime limits the wait for the tasks that may be using a GPU that is to be measured.
	gpuDrainTime = 5 * time.Second
)

// The time between two benchmarks of a worker is a multiple of the duration of the first.
const (
	restFactor        = 3  // Benchmarks take at most a quarter of the time.
	workingRestFactor = 19 // Benchmarks take at most a twentieth of the time.
	// minWorkingRest lets a short run finish without any benchmark.
	minWorkingRest = time.Minute
)

// minRest returns the time that must lie between a benchmark of the given duration and a recheck.
//
// A worker that always has work is still measured now and then, because its speed also sets its deadlines and share.
// An idle one rests too, because its challenges slow down whatever keeps its machine busy. That may be other workers,
// or the orchestrator itself while it compiles a module.
func minRest(d dispatch.Demand, took time.Duration) time.Duration {
	switch {
	case d.Higher && !d.Current:
		return 0
	case d.Current && !d.Higher:
		return max(workingRestFactor*took, minWorkingRest)
	}
	return restFactor * took
}

// noteBenchmark records the end of a benchmark that began at the given time.
func (q *qualifier) noteBenchmark(begin time.Time) {
	q.work.lock()
	defer q.work.unlock()
	q.rechecks.ended = time.Now()
	q.rechecks.took = time.Since(begin)
}

// hasRested reports whether the present demand allows a recheck that starts, or has started, at the given time.
func (q *qualifier) hasRested(start time.Time) bool {
	source, ok := q.gw.deps.Orchestrator.(demandSource)
	if !ok {
		return true
	}
	q.work.lock()
	w := q.work.status.worker
	last := q.rechecks
	q.work.unlock()
	demand, err := source.DemandFor(q.gw.ctx, w)
	if err != nil { // The orchestrator is stopping.
		return false
	}
	// Kernels also run without a GPU, so they never wait for its measurement, although they gain much from it.
	demand.Higher = demand.Higher || last.untestedGPU
	return start.Sub(last.ended) >= minRest(demand, last.took)
}

// benchmarkBudget divides the CPU time for challenges between all sessions. It is safe for concurrent use.
type benchmarkBudget struct {
	taking         atomic.Int64  // sessions that are waiting for a challenge to be generated
	fullBenchmarks *rate.Limiter // see fullBenchmarksPerSecond
	largestMemory  atomic.Uint64 // see Gateway.ExpectMemory
}

// hasChallengeBacklog reports whether challenges are requested faster than they are generated. All that can wait then
// does so, in favour of workers without a tier.
func (b *benchmarkBudget) hasChallengeBacklog() bool {
	return b.taking.Load() > int64(runtime.GOMAXPROCS(0))
}

// allowFullBenchmark reports whether a benchmark beyond the first tier may start now, and charges it to the budget.
func (b *benchmarkBudget) allowFullBenchmark() bool {
	return !b.hasChallengeBacklog() && b.fullBenchmarks.Allow()
}

// schedule arranges for f to be called. The delay doubles with each recheck. Its random part separates workers that
// share a machine, and would slow each other down again.
func (r *recheckSchedule) schedule(cfg BenchmarkConfig, f func()) {
	r.stop()
	delay := cfg.Look << min(r.count, maxRecheckDoublings)
	r.timer = time.AfterFunc(ctxtime.Jitter(delay), f)
}

func (r *recheckSchedule) stop() {
	if r.timer != nil {
		r.timer.Stop()
	}
}

// scheduleRecheck schedules another benchmark if the worker measured below its claims, because it
// may have been busy. The growing delay bounds the cost of an exaggerated claim.
func (q *qualifier) scheduleRecheck() {
	cfg := q.gw.cfg.Benchmark
	q.work.lock()
	defer q.work.unlock()
	if !q.work.ended && q.rechecks.wanted {
		q.rechecks.schedule(cfg, func() { q.gw.trySpawn(q.recheck) })
	}
}

// reviewRechecks records whether the worker is below its claims. If it is not, the rechecks end,
// and after a later demotion they begin with the shortest delay again.
func (q *qualifier) reviewRechecks(sure *eventv1.Proven, policy *eventv1.AdmissionPolicy) {
	q.work.lock() // The lock keeps this decision from replacing a later one of recheckMemory.
	defer q.work.unlock()
	wanted := admission.Short(q.profile, sure, policy) || q.bench.progress.incomplete(q.profile, q.challenges(policy))
	if q.rechecks.since.IsZero() {
		q.rechecks.since = time.Now()
		q.rechecks.ended = q.rechecks.since // The worker may have been admitted with earlier results.
	}
	q.rechecks.wanted = wanted
	q.rechecks.untestedGPU = q.bench.progress.needsGPUTest(q.profile)
	if !wanted {
		q.rechecks.stop()
		q.rechecks.count = 0
	}
}

// recheck benchmarks an admitted worker again if the budget and the demand allow it, and is rescheduled otherwise.
// The worker keeps its earlier results unless it answers wrongly.
func (q *qualifier) recheck() {
	start := time.Now()
	// The budget comes first, so that a crowd which waits for it does not keep asking the dispatcher.
	exhausted := q.gw.benchmarks.fullBenchmarks.Tokens() < 1
	if exhausted || q.awaitsFirstTask() || !q.hasRested(start) || !q.beginRecheck() {
		q.scheduleRecheck()
		return
	}
	// A challenge needs one free core. All cores are busy until then, so even a long pause wastes nothing.
	if !q.finishTasks(int(q.claimedCores()) - 1) {
		return
	}
	b := &q.bench
	begin := time.Now()
	more := func() bool { return q.hasRested(start) } // The next recheck sends the challenges that remain.
	err := b.run(q.gw.deps.Admission(), more)
	if err == nil && b.progress.needsGPUTest(q.profile) && more() && q.waitForTasks(0, time.After(gpuDrainTime)) {
		err = b.measureGPU()
	}
	q.noteBenchmark(begin)
	q.readmit(err)
}

// awaitsFirstTask reports whether the worker has just joined a large fleet, and has no task. It is then earning its
// first placement token, and a pause would make it start again. The dispatcher grants one token after a second, but
// only to a network that it has never seen, and the first recheck may pause the worker before it has used that token.
func (q *qualifier) awaitsFirstTask() bool {
	q.work.lock()
	since := q.rechecks.since
	q.work.unlock()
	return q.gw.usesWeights() && time.Since(since) < firstTaskTime && q.work.taskCount() == 0
}

// beginRecheck reports whether a recheck is wanted and within the budget, and the worker is not being benchmarked and
// has no unclaimed tasks, which recheck would not wait for. If so, the caller becomes the benchmark goroutine.
func (q *qualifier) beginRecheck() (begun bool) {
	q.work.updateStatus(func(w *workStatus) {
		due := q.rechecks.wanted && q.work.tableLocked().Count(tasktable.Unclaimed) == 0 && !w.benchmarking
		// Asking the budget also charges it, so it is asked only for a recheck that is due.
		begun = due && q.gw.benchmarks.allowFullBenchmark() && w.beginBenchmark()
		if begun {
			q.rechecks.count++
		}
	})
	return begun
}

// readmit ends a repeated benchmark, whose outcome was err, and applies the recorded results.
func (q *qualifier) readmit(err error) {
	if errors.Is(err, errSessionEnded) {
		return
	}
	if err != nil {
		q.gw.log.Debug("cannot repeat the worker's benchmark", "worker", q.shortKey(), "error", err)
	}
	q.qualify(true)
}

// remeasure replaces the recorded speed of a worker whose tasks are much slower than its benchmark
// was. If the worker is being benchmarked already it does nothing, because the worker's entity asks
// again if the tasks stay slow.
func (q *qualifier) remeasure() {
	var begun bool
	var tier uint32
	q.work.updateStatus(func(w *workStatus) { begun, tier = w.beginBenchmark(), w.worker.Tier })
	if begun {
		q.readmit(q.replaceSpeed(tier, q.gw.deps.Admission()))
	}
}

// replaceSpeed times compute challenges until one is fast enough for the worker's tier, and records
// the fastest. The pauses between them grow, so that the challenges span minutes before the worker
// loses its tier. It never falls below the first tier, since it does return verified results.
//
// The first challenge does not interrupt the worker's work. It is paused for each of the others.
func (q *qualifier) replaceSpeed(tier uint32, policy *eventv1.AdmissionPolicy) error {
	b := &q.bench
	plan := admission.Plan(b.profile, policy)
	if len(plan) == 0 {
		return nil
	}
	cfg := b.gw.cfg.Benchmark
	needed := policy.Tiers[min(int(tier), len(policy.Tiers))-1].Mflops
	var best *eventv1.RecordChallenge
	for tests := 1; ; tests++ {
		if tests > 1 {
			if err := q.pauseUntilIdle(); err != nil {
				return err
			}
		}
		r, err := b.timeOneChallenge(plan[0])
		q.work.unpause()
		switch {
		case err != nil:
			return err
		case b.progress.wrongAnswer:
			return b.recordChallenge(r, policy)
		case r.Failure == challengePassed && (best == nil || r.ElapsedUs < best.ElapsedUs):
			best = r
		}
		fastEnough := best != nil && best.Work/best.ElapsedUs >= needed
		if fastEnough || tests >= cfg.Tests {
			break
		}
		if err := errors.Join(b.awaitLateAnswer(), b.wait(nil, cfg.retryDelay(tests))); err != nil {
			return err
		}
	}
	if best == nil {
		return nil
	}
	best.Replaces = true
	best.MinMflops = policy.Tiers[0].Mflops
	b.progress.proven = &eventv1.Proven{
		Mflops:      best.Work / best.ElapsedUs,
		MemoryBytes: b.progress.proven.GetMemoryBytes(),
		GpuMops:     b.progress.proven.GetGpuMops(),
	}
	return b.recordChallenge(best, policy)
}

// timeOneChallenge prepares and times a challenge.
func (b *benchmarker) timeOneChallenge(step admission.Challenge) (*eventv1.RecordChallenge, error) {
	c, err := b.takeChallenge(step)
	if err != nil {
		return nil, err
	}
	if err := b.prepare(step.Kind, c); err != nil {
		return nil, err
	}
	return b.timeChallenge(step, c)
}
