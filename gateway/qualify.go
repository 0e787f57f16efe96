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

	"github.com/shardy-network/orchestrator/actors/admission"
	"github.com/shardy-network/orchestrator/actors/dispatch"
	"github.com/shardy-network/orchestrator/actors/worker"
	"github.com/shardy-network/orchestrator/gateway/wire"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// errSessionEnded aborts a benchmark whose session has ended.
var errSessionEnded = errors.New("gateway: session ended")

// qualify benchmarks the worker and requests its admission. If proven is set, it first tries the
// recorded results of an earlier benchmark, and skips the benchmark if they suffice. After a
// failure that load on the worker's machine could explain, the worker stays connected and is
// benchmarked again. qualify runs in the benchmark goroutine, while status.benchmarking is set.
func (s *session) qualify(proven bool) {
	if proven {
		wasWorking := s.bench.progress.admitted
		err := s.admit(s.gw.deps.Admission())
		if !s.bench.isRetryable(err) {
			s.closeIfFailed(err)
			return
		}
		// The recorded results have expired in the meantime, or the policy now requires more.
		s.bench.progress.proven, s.bench.progress.steps, s.bench.progress.admitted = nil, nil, false
		if wasWorking && !s.finishTasks(0) {
			return
		}
	}
	s.closeIfFailed(s.benchmarkAndAdmit())
}

// benchmarkAndAdmit tests a worker without a tier until it passes or has no tests left, and then requests its admission.
func (s *session) benchmarkAndAdmit() error {
	cfg := s.gw.cfg.Benchmark
	begin := time.Now()
	tests := 1
	err := s.bench.runFirst()
	for pause := range cfg.admissionPauses() {
		failure := cmp.Or(err, s.bench.progress.predictRejection(s.profile, s.gw.deps.Admission()))
		if !s.bench.isRetryable(failure) {
			break
		}
		if err := s.bench.waitBeforeRetry(failure, pause); err != nil {
			return err
		}
		tests++
		err = s.bench.runFirst()
	}
	if err == nil {
		err = s.admit(s.gw.deps.Admission())
	}
	var rejected *rejection
	if s.bench.isRetryable(err) && errors.As(err, &rejected) {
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
func (b *benchmarker) runFirst() error {
	policy := b.gw.deps.Admission()
	begin := time.Now()
	allowed := sync.OnceValue(b.gw.benchmarks.allowFullBenchmark)
	more := func() bool { return time.Since(begin) < firstBenchmarkTime && allowed() }
	err := b.run(policy, more)
	switch {
	case b.progress.predictRejection(b.worker.profile, policy) != nil:
		return err
	case b.isRetryable(err): // The first tier does not need the challenge that failed.
		return nil
	case err == nil && b.progress.needsGPUTest(b.worker.profile) && more():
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
		s.close(wire.Errorf(workerv1.ErrorCode_ERROR_CODE_UNAVAILABLE, "the orchestrator cannot run benchmarks now; try again later"))
	}
}

// admit asks the worker's entity to decide on admission and, if it agrees, starts work.
func (s *session) admit(policy *eventv1.AdmissionPolicy) error {
	reply, err := s.gw.commands.workerCommand(&s.workerIdentity, &eventv1.Command{Kind: &eventv1.Command_AdmitWorker{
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
	s.bench.progress.admitted = true
	short := admission.Short(s.profile, verdict.Proven, policy) || s.bench.progress.incomplete(s.profile, policy)
	s.setRechecksWanted(short)
	s.startWork(verdict) // This ends the benchmark, so another one may begin.
	s.scheduleRecheck()
	return nil
}

// startWork notifies the worker of its admission. The worker receives tasks as soon as it has sent
// credits.
func (s *session) startWork(v worker.AdmitReply) {
	s.setFrameLimit(v.Tier)
	d := dispatch.Worker{
		Key: s.key[:], Group: s.group, Tier: v.Tier, MemoryBytes: v.Proven.GetMemoryBytes(),
		ChunkBytes: min(v.ChunkBytes, s.in.maxFrame.Load()), MFlops: v.Proven.GetMflops(), FuelPerMs: v.Proven.GetFuelPerMs(),
		SharedData: s.profile.GetSharedData(), Cores: s.profile.GetCores(), HasOwner: len(s.owner) > 0,
		Pool: s.membership.Pool, Exclusive: s.membership.Exclusive, Independent: s.membership.Independent, GPUMops: v.Proven.GetGpuMops(),
		Referee: slices.ContainsFunc(s.gw.cfg.Referees, func(key []byte) bool { return bytes.Equal(key, s.key[:]) }),
	}
	s.phase.Store(uint32(wire.PhaseWork))
	// Admitted is sent before the dispatcher is notified, so that it precedes the first task.
	s.send(&workerv1.FromOrchestrator{Kind: &workerv1.FromOrchestrator_Admitted{Admitted: &workerv1.Admitted{
		Tier: v.Tier, Proven: v.Proven, ChunkBytes: d.ChunkBytes, MaxCredits: s.gw.cfg.MaxCredits,
	}}})
	var draining bool
	var reason string
	live := s.updateStatus(func(w *workStatus) {
		if !d.Referee && !d.Independent {
			s.weighed = true
			d.Throughput = s.gw.networks.join(s)
		}
		w.admit(d)
		draining = w.draining
		reason = w.drainReason()
	})
	if !live {
		return
	}
	s.sendUnsentTasks()
	if draining {
		s.send(&workerv1.FromOrchestrator{Kind: &workerv1.FromOrchestrator_Drain{Drain: &workerv1.Drain{Reason: reason}}})
	}
}

// setFrameLimit sets the payload limit for the worker's tier. The reader applies it from the next
// message on.
func (s *session) setFrameLimit(tier uint32) {
	limit := s.gw.cfg.MaxFrame
	if tier >= 3 {
		limit = s.gw.cfg.MaxFrameTier3
	}
	s.in.maxFrame.Store(limit)
}

// waitUntilIdle waits until the worker has finished its tasks, because they would slow down the
// benchmark. It waits for at most half of Benchmark.Wait. It reports false if the session has
// ended.
func (s *session) waitUntilIdle() bool {
	return s.waitForTasks(0, time.After(s.gw.cfg.Benchmark.Wait/2))
}

// waitForTasks waits until the worker has at most n tasks, or until limit delivers. It reports false
// if the session has ended. The polls slow down, because thousands of sessions may be waiting.
func (s *session) waitForTasks(n int, limit <-chan time.Time) bool {
	for poll := 10 * time.Millisecond; s.taskCount() > n; poll = min(2*poll, 250*time.Millisecond) {
		select {
		case <-time.After(poll):
		case <-limit:
			return true
		case <-s.conn.Closed():
			return false
		case <-s.gw.ctx.Done():
			return false
		}
	}
	return true
}

// finishTasks pauses the worker until its next admission, and waits until it has at most n tasks. It reports false if
// the session has ended.
//
// A slot recalls its task at the deadline, but it has no deadline for a lapsed task that the worker has resumed. The
// wait therefore also ends when every task has had the time to run and to be recorded.
func (s *session) finishTasks(n int) bool {
	if !s.pause() {
		return false
	}
	s.mu.Lock()
	limit := s.tasks.timeToFinish(time.Now()) + s.gw.cfg.SettleTimeout
	s.mu.Unlock()
	return s.waitForTasks(n, time.After(limit))
}

// requalify stops dispatching to a worker whose admission was revoked, lets it finish its tasks,
// and benchmarks it again. Only a cluster member with rules older than version 4 revokes admissions.
func (s *session) requalify() {
	var revoked bool
	s.updateStatus(func(w *workStatus) {
		if revoked = w.admitted() && !w.benchmarking; revoked {
			w.revokeAdmission()
		}
	})
	if !revoked {
		return
	}
	s.phase.Store(uint32(wire.PhaseTest))
	s.gw.spawn(func() {
		if s.waitUntilIdle() {
			s.bench.progress = benchmarkProgress{}
			s.qualify(false)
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
	messages := s.finalReceipts()
	if err == nil {
		messages = append(messages, last)
	}
	s.closeConn(wire.RejectedCode, r.reason.String(), messages...)
}
