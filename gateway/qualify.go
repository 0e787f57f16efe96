package gateway

import (
	"bytes"
	"cmp"
	"crypto/ed25519"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors/dispatch"
	"github.com/shardy-network/orchestrator/actors/worker"
	"github.com/shardy-network/orchestrator/events/version"
	"github.com/shardy-network/orchestrator/gateway/internal/tasktable"
	"github.com/shardy-network/orchestrator/gateway/wire"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// errSessionEnded aborts a handshake or benchmark whose session has ended.
var errSessionEnded = errors.New("gateway: session ended")

// qualifier decides when a worker is benchmarked, and requests its admission with the results. At most one goroutine,
// the benchmark goroutine, measures a worker at a time. A goroutine takes that role by setting workStatus.benchmarking.
type qualifier struct {
	*workerConn
	work    *workState
	outcome admissionOutcome

	bench    benchmarker
	rechecks recheckSchedule // guarded by the session's lock
}

// admissionOutcome receives the outcome of a request for admission, on the benchmark goroutine and with no lock held.
type admissionOutcome interface {
	startWork(worker.AdmitReply)
	closeIfFailed(error)
}

// qualify benchmarks the worker and requests its admission. If proven is set, it first tries the
// recorded results of an earlier benchmark, and skips the benchmark if they suffice. After a
// failure that load on the worker's machine could explain, the worker stays connected and is
// benchmarked again. qualify runs in the benchmark goroutine, while status.benchmarking is set.
func (q *qualifier) qualify(proven bool) {
	if proven {
		wasWorking := q.bench.progress.admitted
		err := q.admit(q.gw.deps.Admission())
		if !q.bench.isRetryable(err) {
			q.outcome.closeIfFailed(err)
			return
		}
		// The recorded results have expired in the meantime, or the policy now requires more.
		q.bench.progress.proven = nil
		q.bench.progress.steps = nil
		q.bench.progress.admitted = false
		if wasWorking && !q.finishTasks(0) {
			return
		}
	}
	q.outcome.closeIfFailed(q.benchmarkAndAdmit())
}

// benchmarkAndAdmit tests a worker without a tier until it passes or has no tests left, and then requests its
// admission.
func (q *qualifier) benchmarkAndAdmit() error {
	cfg := q.gw.cfg.Benchmark
	begin := time.Now()
	tests := 1
	err := q.runFirst()
	for pause := range cfg.admissionPauses() {
		failure := cmp.Or(err, q.bench.progress.predictRejection(q.profile, q.gw.deps.Admission()))
		if !q.bench.isRetryable(failure) {
			break
		}
		if err := q.bench.waitBeforeRetry(failure, pause); err != nil {
			return err
		}
		tests++
		err = q.runFirst()
	}
	if err == nil {
		err = q.admit(q.gw.deps.Admission())
	}
	var rejected *rejection
	if q.bench.isRetryable(err) && errors.As(err, &rejected) {
		rejected.retry = cfg.MaxPause
		rejected.detail = fmt.Sprintf("%s; tested %d times in %s: this machine is busy or slower than it claims",
			rejected.detail, tests, time.Since(begin).Round(time.Second))
	}
	return err
}

// firstBenchmarkTime is the time after which a worker without a tier receives only the challenges for the first one.
const firstBenchmarkTime = time.Second

// runFirst tests the worker for the first tier. A worker is easiest to measure before it has tasks, so one that passes
// quickly continues with the other challenges if the budget allows it. A recheck sends those that remain.
func (q *qualifier) runFirst() error {
	b := &q.bench
	policy := b.gw.deps.Admission()
	begin := time.Now()
	defer q.noteBenchmark(begin)
	allowed := sync.OnceValue(b.gw.benchmarks.allowFullBenchmark)
	more := func() bool { return time.Since(begin) < firstBenchmarkTime && allowed() }
	err := b.run(policy, more)
	switch {
	case b.progress.predictRejection(b.profile, policy) != nil:
		return err
	case b.isRetryable(err): // The first tier does not need the challenge that failed.
		return nil
	case err == nil && b.progress.needsGPUTest(b.profile) && more():
		return b.measureGPU()
	}
	return err
}

// closeIfFailed ends the session if err, the outcome of benchmarking or admitting the worker, is a
// failure.
func (s *session) closeIfFailed(err error) {
	var rejected *rejection
	var protocolErr *wire.Error
	switch {
	case err == nil || errors.Is(err, errSessionEnded):
	case errors.As(err, &rejected):
		s.reject(rejected)
	case errors.As(err, &protocolErr):
		s.close(protocolErr)
	default:
		s.gw.log.Error("cannot benchmark the worker", "worker", s.shortKey(), "error", err)
		s.close(wire.Errorf(workerv1.ErrorCode_ERROR_CODE_UNAVAILABLE,
			"the orchestrator cannot run benchmarks now; try again later"))
	}
}

// admit asks the worker's entity to decide on admission and, if it agrees, starts work.
func (q *qualifier) admit(policy *eventv1.AdmissionPolicy) error {
	reply, err := q.gw.commands.workerCommand(&q.workerIdentity, &eventv1.Command{Kind: &eventv1.Command_AdmitWorker{
		AdmitWorker: &eventv1.AdmitWorker{Policy: policy},
	}})
	if err != nil {
		return err
	}
	verdict, ok := reply.(worker.AdmitReply)
	switch {
	case !ok:
		return fmt.Errorf("admit: unexpected reply %T", reply)
	case verdict.Rejection != nil:
		return &rejection{reason: verdict.Rejection.Reason, detail: clip(verdict.Rejection.Detail)}
	}
	q.bench.progress.admitted = true
	q.reviewRechecks(verdict.Proven, policy)
	q.outcome.startWork(verdict) // This ends the benchmark, so another one may begin.
	q.scheduleRecheck()
	return nil
}

// startWork notifies the worker of its admission. The worker receives tasks as soon as it has sent
// credits.
func (s *session) startWork(v worker.AdmitReply) {
	s.setFrameLimit(v.Tier)
	d := dispatch.Worker{
		Key:         s.key[:],
		Group:       s.group,
		Tier:        v.Tier,
		MemoryBytes: s.usableMemory(v.Proven.GetMemoryBytes()),
		ChunkBytes:  s.largestInput(v.ChunkBytes),
		MFlops:      v.Proven.GetMflops(),
		FuelPerMs:   v.Proven.GetFuelPerMs(),
		SharedData:  s.profile.GetSharedData(),
		Cores:       s.profile.GetCores(),
		HasOwner:    len(s.owner) > 0,
		Pool:        s.membership.Pool,
		Exclusive:   s.membership.Exclusive,
		Independent: s.membership.Independent,
		GPUMops:     v.Proven.GetGpuMops(),
		Referee:     slices.ContainsFunc(s.gw.cfg.Referees, func(key []byte) bool { return bytes.Equal(key, s.key[:]) }),
	}
	d.ClaimedMemoryBytes = s.usableMemory(s.profile.GetMaxAllocationBytes())
	d.PortableOnly = version.Miscompiles(s.profile)
	s.phase.Store(uint32(wire.PhaseWork))
	// Admitted is sent before the dispatcher is notified, so that it precedes the first task.
	s.send(&workerv1.FromOrchestrator{Kind: &workerv1.FromOrchestrator_Admitted{Admitted: &workerv1.Admitted{
		Tier: v.Tier, Proven: v.Proven, ChunkBytes: d.ChunkBytes, MaxCredits: s.gw.cfg.MaxCredits,
	}}})
	var draining bool
	var reason string
	live := s.work.updateStatus(func(w *workStatus) {
		if !d.Referee && !d.Independent {
			s.weighed = true
			d.Throughput = s.gw.networks.join(s)
		}
		w.admit(d)
		s.work.entry.Load().step(tasktable.Admitted{PartialInput: s.sends.partial.GetSha256()})
		draining = w.draining
		reason = w.drainReason()
	})
	if live && draining {
		s.send(&workerv1.FromOrchestrator{Kind: &workerv1.FromOrchestrator_Drain{Drain: &workerv1.Drain{Reason: reason}}})
	}
}

// waitUntilIdle waits until the worker has finished its tasks, because they would slow down the
// benchmark. It waits for at most half of Benchmark.Wait. It reports false if the session has
// ended.
func (q *qualifier) waitUntilIdle() bool {
	return q.waitForTasks(0, time.After(q.gw.cfg.Benchmark.Wait/2))
}

// waitForTasks waits until the worker has at most n tasks, or until limit delivers. It reports false
// if the session has ended. The polls slow down, because thousands of sessions may be waiting.
func (q *qualifier) waitForTasks(n int, limit <-chan time.Time) bool {
	for poll := 10 * time.Millisecond; q.work.taskCount() > n; poll = min(2*poll, 250*time.Millisecond) {
		select {
		case <-time.After(poll):
		case <-limit:
			return true
		case <-q.conn.Closed():
			return false
		case <-q.gw.ctx.Done():
			return false
		}
	}
	return true
}

// finishTasks pauses the worker until its next admission, and waits until it has at most n tasks. It reports false if
// the session has ended.
//
// Every task is recalled after its deadline, but the recall is lost if the slot's cluster member dies. The wait
// therefore also ends when every task has had the time to run and to be recorded.
func (q *qualifier) finishTasks(n int) bool {
	if !q.work.pause() {
		return false
	}
	q.work.lock()
	limit := q.work.tableLocked().TimeToFinish(time.Now()) + q.gw.cfg.SettleTimeout
	q.work.unlock()
	return q.waitForTasks(n, time.After(limit))
}

// requalify stops dispatching to a worker whose admission was revoked, lets it finish its tasks,
// and benchmarks it again. Only a cluster member with rules older than version 4 revokes admissions.
func (q *qualifier) requalify() {
	var revoked bool
	q.work.updateStatus(func(w *workStatus) {
		revoked = w.admitted() && !w.benchmarking
		if revoked {
			w.revokeAdmission()
		}
	})
	if !revoked {
		return
	}
	q.phase.Store(uint32(wire.PhaseTest))
	q.gw.spawn(func() {
		if q.waitUntilIdle() {
			q.bench.progress = benchmarkProgress{}
			q.qualify(false)
		}
	})
}

// reject ends the session with a signed Rejected message, with which the worker can prove that it
// was rejected and why.
func (s *session) reject(r *rejection) {
	if !s.unregister(eventv1.StripReason_STRIP_REASON_SOCKET_DROPPED, r.Error(), 0) {
		return
	}
	at := time.Now().UnixMicro()
	last, err := wire.AppendFromOrchestrator(nil, &workerv1.FromOrchestrator{Kind: &workerv1.FromOrchestrator_Rejected{
		Rejected: &workerv1.Rejected{
			Reason: r.reason, Detail: r.detail, AtUs: at,
			Receipt:     ed25519.Sign(s.gw.cfg.Key, wire.RejectedText(s.key[:], uint32(r.reason), at, r.detail)),
			RetryAfterS: uint32(r.retry.Seconds()),
		},
	}})
	messages := s.receipts.signRemaining()
	if err == nil {
		messages = append(messages, last)
	}
	s.closeConn(wire.RejectedCode, r.reason.String(), messages...)
}
