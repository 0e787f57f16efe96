package gateway

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/admission"
	"github.com/shardy-network/orchestrator/actors/dispatch"
	"github.com/shardy-network/orchestrator/actors/worker"
	"github.com/shardy-network/orchestrator/gateway/wire"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// errEnded ends a test whose session is gone.
var errEnded = errors.New("gateway: session ended")

// qualify has the worker admitted for the proof on record, if one still stands, and measures it otherwise. What a busy
// machine may be to blame for is no verdict: the worker stays, and is tested again. It runs in a goroutine of its own;
// while it does, testing is set.
func (s *session) qualify(proven bool) {
	if proven {
		err := s.admit(s.door.deps.Admission())
		if !s.mayPass(err) {
			s.conclude(err)
			return
		}
		s.exam.proven, s.exam.steps = nil, nil // it has expired meanwhile, or the policy asks for more
	}
	begin := time.Now()
	for tests := 1; ; tests++ {
		cfg := s.door.cfg.Benchmark
		policy := s.door.deps.Admission()
		err := s.measure(policy)
		doubt := err
		if err == nil {
			doubt = s.exam.foresee(s.profile, policy)
		}
		if s.mayPass(doubt) && tests < cfg.Tests {
			if s.again(doubt, cfg.pause(tests)) != nil {
				return
			}
			continue
		}
		if err == nil && doubt == nil {
			err = s.weigh()
		}
		if err == nil {
			err = s.admit(policy)
		}
		var rejected *rejection
		if s.mayPass(err) && errors.As(err, &rejected) {
			rejected.retry = cfg.MaxPause
			rejected.detail = fmt.Sprintf("%s; tested %d times in %s: this machine is busy, or slower than it claims",
				rejected.detail, tests, time.Since(begin).Round(time.Second))
		}
		s.conclude(err)
		return
	}
}

// mayPass reports whether err is a rejection that a busy machine may be to blame for.
func (s *session) mayPass(err error) bool {
	var rejected *rejection
	return errors.As(err, &rejected) && !s.exam.wrong && admission.MayPass(rejected.reason, s.profile, s.door.deps.Admission())
}

// conclude ends the session unless the test ended well.
func (s *session) conclude(err error) {
	var rejected *rejection
	var breach *wire.Error
	switch {
	case err == nil || errors.Is(err, errEnded):
	case errors.As(err, &rejected):
		s.reject(rejected)
	case errors.As(err, &breach):
		s.close(breach)
	default:
		s.door.log.Error("worker could not be tested", "worker", s.short(), "error", err)
		s.close(wire.Errorf(workerv1.ErrorCode_ERROR_CODE_UNAVAILABLE, "no test is possible now"))
	}
}

// admit asks for the verdict and opens the session for work.
func (s *session) admit(policy *eventv1.AdmissionPolicy) error {
	reply, err := s.door.do(actors.WorkerAddress(s.key[:]), &eventv1.Command{Kind: &eventv1.Command_AdmitWorker{
		AdmitWorker: &eventv1.AdmitWorker{Policy: policy},
	}})
	if err != nil {
		return s.refused(err)
	}
	verdict, ok := reply.(worker.AdmitReply)
	switch {
	case !ok:
		return fmt.Errorf("admit: unexpected reply %T", reply)
	case verdict.Rejection != nil:
		return &rejection{reason: verdict.Rejection.Reason, detail: clip(verdict.Rejection.Detail)}
	}
	s.open(verdict)
	if admission.Short(s.profile, verdict.Proven, policy) || admission.GPUUnproven(s.profile, verdict.Proven) && !s.exam.weighed {
		s.lookLater()
	}
	return nil
}

// open lets an admitted worker have tasks as soon as it has given credits.
func (s *session) open(v worker.AdmitReply) {
	s.setFrameLimit(v.Tier)
	s.mu.Lock()
	s.testing = false
	s.ready = dispatch.Worker{
		Key: s.key[:], Group: s.group, Tier: v.Tier, MemoryBytes: v.Proven.GetMemoryBytes(),
		ChunkBytes: min(v.ChunkBytes, s.maxFrame.Load()), MFlops: v.Proven.GetMflops(), FuelPerMs: v.Proven.GetFuelPerMs(),
		Credits: s.credits, Draining: s.drained, SharedData: s.profile.GetSharedData(),
		Referee: slices.ContainsFunc(s.door.cfg.Referees, func(key []byte) bool { return bytes.Equal(key, s.key[:]) }),
	}
	ready, ended := s.ready, s.ended
	s.mu.Unlock()
	if ended {
		return
	}
	s.phase.Store(uint32(wire.PhaseWork))
	s.say(&workerv1.FromOrchestrator{Kind: &workerv1.FromOrchestrator_Admitted{Admitted: &workerv1.Admitted{
		Tier: v.Tier, Proven: v.Proven, ChunkBytes: ready.ChunkBytes, MaxCredits: s.door.cfg.MaxCredits,
	}}})
	s.resend()
	if ready.Credits > 0 {
		s.announce(ready)
	}
	if ready.Draining {
		s.say(&workerv1.FromOrchestrator{Kind: &workerv1.FromOrchestrator_Drain{Drain: &workerv1.Drain{Reason: "drained by an operator"}}})
	}
}

// setFrameLimit allows tier 3 its larger frames. The reading goroutine picks the limit up at its next message.
func (s *session) setFrameLimit(tier uint32) {
	limit := s.door.cfg.MaxFrame
	if tier >= 3 {
		limit = s.door.cfg.MaxFrameTier3
	}
	s.maxFrame.Store(limit)
}

// announce tells the dispatcher of a worker, and takes it back when the session ended meanwhile.
func (s *session) announce(w dispatch.Worker) {
	s.door.deps.Orchestrator.WorkerReady(w)
	if s.hasEnded() && s.door.table.get(s.key[:]) == nil {
		s.door.deps.Orchestrator.WorkerGone(s.key[:])
	}
}

// quiet waits until the worker has finished what it holds, for half of the test's wait at most: work beside the test
// would slow it. It reports false when the session has ended.
func (s *session) quiet() bool {
	limit := time.NewTimer(s.door.cfg.Benchmark.Wait / 2)
	defer limit.Stop()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for s.busy() > 0 {
		select {
		case <-tick.C:
		case <-limit.C:
			return true
		case <-s.conn.Closed():
			return false
		case <-s.door.ctx.Done():
			return false
		}
	}
	return true
}

// lookLater has a worker that proved less than it claims tested once more when it has nothing to do: it may have been
// busy. The pause grows, and the looks are counted: a claim that is too high is not the orchestrator's trouble for long.
func (s *session) lookLater() {
	cfg := s.door.cfg.Benchmark
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended || s.looks >= cfg.Tests {
		return
	}
	s.look = time.AfterFunc(cfg.Look<<min(s.looks, 16), func() { s.door.enter(s.lookAgain) })
}

// lookAgain tests a worker that is admitted already. Whatever comes of it but a wrong answer, the worker keeps what it
// has proven.
func (s *session) lookAgain() {
	done, free := s.door.turns.try(host(s.ip))
	if !free || !s.pauseWork() {
		if free {
			done()
		}
		s.lookLater()
		return
	}
	ctx, cancel := context.WithTimeout(s.door.ctx, s.door.cfg.Benchmark.Wait)
	err := s.examine(ctx, s.door.deps.Admission())
	cancel()
	done()
	if err == nil {
		err = s.weigh()
	}
	if errors.Is(err, errEnded) {
		return
	}
	if err != nil {
		s.door.log.Debug("worker was not tested again", "worker", s.short(), "error", err)
	}
	s.qualify(true)
}

// pauseWork takes an idle worker out of work for a test. It reports false when the worker is not idle, or not at work.
func (s *session) pauseWork() bool {
	s.mu.Lock()
	idle := !s.ended && !s.testing && s.ready.Tier > 0 && len(s.tasks)+len(s.settling)+len(s.strays) == 0
	if idle {
		s.testing = true
		s.looks++
	}
	s.mu.Unlock()
	if idle {
		s.door.deps.Orchestrator.WorkerCredits(s.key[:], 0)
	}
	return idle
}

// retest takes a worker whose proof was voided out of work and measures it again. What it has, it finishes.
func (s *session) retest() {
	s.mu.Lock()
	busy := s.testing || s.ended || s.ready.Tier == 0
	if !busy {
		s.testing = true
		s.ready.Tier = 0
	}
	s.mu.Unlock()
	if busy {
		return
	}
	s.phase.Store(uint32(wire.PhaseTest))
	s.door.deps.Orchestrator.WorkerCredits(s.key[:], 0)
	s.door.spawn(func() {
		if s.quiet() {
			s.exam = exam{}
			s.qualify(false)
		}
	})
}

// reject ends the session with a receipt: the worker can prove how it was treated.
func (s *session) reject(r *rejection) {
	if !s.leave(eventv1.StripReason_STRIP_REASON_SOCKET_DROPPED, r.Error(), 0) {
		return
	}
	at := time.Now().UnixMicro()
	last, err := wire.AppendFromOrchestrator(nil, &workerv1.FromOrchestrator{Kind: &workerv1.FromOrchestrator_Rejected{
		Rejected: &workerv1.Rejected{
			Reason: r.reason, Detail: r.detail, AtUs: at,
			Receipt:     ed25519.Sign(s.door.cfg.Key, wire.RejectedText(s.key[:], uint32(r.reason), at, r.detail)),
			RetryAfterS: uint32(r.retry.Seconds()),
		},
	}})
	words := s.lastReceipts()
	if err == nil {
		words = append(words, last)
	}
	s.end(wire.RejectedCode, r.reason.String(), words...)
}
