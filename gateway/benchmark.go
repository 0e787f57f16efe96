package gateway

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/admission"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// question is a challenge on its way. Each has a nonce of its own: an answer that comes late, or twice, is never taken
// for the answer to another one.
type pendingChallenge struct {
	nonce  []byte
	answer chan *workerv1.BenchmarkAnswer // of capacity 1
}

// exam is how far a worker has come with its challenges. The goroutine that tests owns it.
type benchmarkProgress struct {
	steps       []admission.Challenge // still to pass; nil: begin with what the proof lacks
	proven      *eventv1.Proven       // the best so far
	module      []byte                // of the last challenge; nil: there was none
	lastFailure *rejection            // why the last challenge was not passed; nil: it was
	timedOut    *pendingChallenge     // was not answered in time: until it is, the worker is busy with it
	wrongAnswer bool                  // an answer was not the right one: no machine is too busy for that

	gpuMeasured bool // the graphics card has had its test

	pauseRetries int // answers that took as long as they did because this process stood still
}

// maxExcused bounds the questions that are repeated because this process stood still.
const maxPauseRetries = 8

// begin lists what a claim has to prove beyond what is proven.
func (p *benchmarkProgress) plan(claim *eventv1.Profile, policy *eventv1.AdmissionPolicy) {
	p.steps = []admission.Challenge{}
	for _, step := range admission.Plan(claim, policy) {
		if !admission.Covers(p.proven, claim, step) {
			p.steps = append(p.steps, step)
		}
	}
}

// note takes what came of the first step, and reports whether the next one may follow at once.
func (p *benchmarkProgress) record(r *eventv1.RecordChallenge) bool {
	p.lastFailure = nil
	if r.Failure != eventv1.RejectionReason_REJECTION_REASON_UNSPECIFIED {
		p.lastFailure = &rejection{reason: r.Failure, detail: r.Detail}
	}
	compute := r.Kind == eventv1.ChallengeKind_CHALLENGE_KIND_COMPUTE
	switch r.Failure {
	case eventv1.RejectionReason_REJECTION_REASON_UNSPECIFIED:
		proven := &eventv1.Proven{Mflops: p.proven.GetMflops(), MemoryBytes: p.proven.GetMemoryBytes(), ExpiresUs: math.MaxInt64, GpuMops: p.proven.GetGpuMops()}
		if compute {
			proven.Mflops = max(proven.Mflops, r.Work/r.ElapsedUs)
		} else {
			proven.MemoryBytes = max(proven.MemoryBytes, r.Work)
		}
		p.proven, p.steps = proven, p.steps[1:]
		return true
	case eventv1.RejectionReason_REJECTION_REASON_CHALLENGE_TIMEOUT:
		if compute && p.proven.GetMflops() > 0 { // one of several, of which the best counts
			p.steps = p.steps[1:]
		}
	default:
		if compute { // as the worker's entity has it
			p.proven = nil
		}
		p.steps = nil
	}
	return false
}

// foresee is why the worker would be rejected for what it has proven; nil when it would not. The verdict itself is its
// entity's, and on record: so it is asked for once, at the end.
func (p *benchmarkProgress) predictRejection(claim *eventv1.Profile, policy *eventv1.AdmissionPolicy) error {
	_, err := admission.PassesAdmission(claim, p.proven, policy, time.Now().UnixMicro())
	var r *admission.Rejection
	switch {
	case !errors.As(err, &r):
		return nil
	case p.lastFailure != nil:
		return p.lastFailure
	}
	return &rejection{reason: r.Reason, detail: r.Detail}
}

// measure waits for the host's turn and goes on with the challenges of the plan.
func (s *session) run(policy *eventv1.AdmissionPolicy) error {
	ctx, cancel := context.WithTimeout(s.gw.ctx, s.gw.cfg.Benchmark.Wait)
	defer cancel()
	done, err := s.gw.benchmarkSlots.acquire(ctx, hostPrefix(s.ip))
	if err != nil {
		return &rejection{reason: eventv1.RejectionReason_REJECTION_REASON_CAPACITY, detail: "too many workers wait for their test"}
	}
	defer done()
	return s.runChallenges(ctx, policy)
}

// examine asks until the plan is done or an answer fails, and records what came of it. The caller has the host's turn.
func (s *session) runChallenges(ctx context.Context, policy *eventv1.AdmissionPolicy) error {
	s.gw.count.benchmarked.Add(1)
	e := &s.exam
	if len(e.steps) == 0 {
		e.plan(s.profile, policy)
	}
	prepared := make(map[[32]byte]bool)
	for len(e.steps) > 0 {
		step := e.steps[0]
		if admission.Covers(e.proven, s.profile, step) {
			e.steps = e.steps[1:]
			continue
		}
		c, err := s.gw.deps.Challenges.Take(ctx, step.Kind, step.Size)
		if err != nil && ctx.Err() != nil && s.gw.ctx.Err() == nil {
			return &rejection{reason: eventv1.RejectionReason_REJECTION_REASON_CAPACITY, detail: "no test was ready in time"}
		}
		if err != nil {
			return fmt.Errorf("take challenge: %w", err)
		}
		e.module = c.Module[:]
		if !prepared[c.Module] {
			if err := s.prepare(step.Kind, c); err != nil {
				return err
			}
			prepared[c.Module] = true
		}
		begin := time.Now()
		record, err := s.timeChallenge(step, c)
		if err != nil {
			return err
		}
		if resumedAt, _ := s.gw.lastPause(); resumedAt.After(begin) && e.pauseRetries < maxPauseRetries && record.Failure != eventv1.RejectionReason_REJECTION_REASON_CHALLENGE_FAILED {
			e.pauseRetries++
			if err := s.awaitLateAnswer(); err != nil { // the time taken is ours too, and says nothing: the next question will
				return err
			}
			continue
		}
		record.ProofTtlS = policy.GetProofTtlS()
		_, err = s.gw.execute(actors.WorkerAddress(s.key[:]), &eventv1.Command{Kind: &eventv1.Command_RecordChallenge{RecordChallenge: record}})
		if err != nil {
			return s.refused(err)
		}
		if !e.record(record) {
			return nil // the verdict is the entity's
		}
	}
	return nil
}

// prepare has the worker fetch and compile a challenge's module, so that this is not timed.
func (s *session) prepare(kind eventv1.ChallengeKind, c Challenge) error {
	answer, _, err := s.sendChallenge(&workerv1.BenchmarkChallenge{
		Kind: kind, Nonce: randomBytes(len(c.Nonce)), Module: c.Module[:], FuelLimit: c.FuelLimit, Prepare: true,
	}, s.gw.cfg.Benchmark.PrepareTimeout)
	switch {
	case err != nil:
		return err
	case answer == nil:
		return &rejection{reason: eventv1.RejectionReason_REJECTION_REASON_CHALLENGE_TIMEOUT, detail: "the challenge's module was not ready in time"}
	case answer.GetFailure() != "":
		return &rejection{reason: eventv1.RejectionReason_REJECTION_REASON_CHALLENGE_FAILED, detail: clip(answer.GetFailure())}
	}
	return nil
}

// challenge times one answer. What went wrong with it is part of the record, not an error.
func (s *session) timeChallenge(step admission.Challenge, c Challenge) (*eventv1.RecordChallenge, error) {
	limit := time.Duration(step.DeadlineMs) * time.Millisecond
	answer, took, err := s.sendChallenge(&workerv1.BenchmarkChallenge{
		Kind: step.Kind, Nonce: c.Nonce, Module: c.Module[:], Input: c.Input, FuelLimit: c.FuelLimit,
	}, limit+s.gw.cfg.Benchmark.MaxRTT)
	if err != nil {
		return nil, err
	}
	r := &eventv1.RecordChallenge{Kind: step.Kind, Nonce: c.Nonce, Work: c.Work, Fuel: c.Fuel}
	took = s.withoutRTT(took)
	r.ElapsedUs = uint64(max(took.Microseconds(), 1))
	switch {
	case answer == nil || took > limit:
		r.Failure = eventv1.RejectionReason_REJECTION_REASON_CHALLENGE_TIMEOUT
		r.Detail = fmt.Sprintf("no answer within %s", limit)
	case answer.GetFailure() != "":
		r.Failure, r.Detail = eventv1.RejectionReason_REJECTION_REASON_CHALLENGE_FAILED, clip(answer.GetFailure())
	case !bytes.Equal(answer.GetDigest(), c.Digest[:]):
		s.exam.wrongAnswer = true
		r.Failure, r.Detail = eventv1.RejectionReason_REJECTION_REASON_CHALLENGE_FAILED, "wrong answer"
	}
	return r, nil
}

// net is a time without the round trip.
func (s *session) withoutRTT(took time.Duration) time.Duration {
	return took - min(s.conn.RTT(), s.gw.cfg.Benchmark.MaxRTT, took/4)
}

// ask sends a challenge and times the answer; nil when none came in time. Then the exam remembers that it is late.
func (s *session) sendChallenge(c *workerv1.BenchmarkChallenge, limit time.Duration) (*workerv1.BenchmarkAnswer, time.Duration, error) {
	q := &pendingChallenge{nonce: c.GetNonce(), answer: make(chan *workerv1.BenchmarkAnswer, 1)}
	s.asked.Store(q)
	s.exam.timedOut = nil
	timer := time.NewTimer(limit)
	defer timer.Stop()
	begin := time.Now()
	s.send(&workerv1.FromOrchestrator{Kind: &workerv1.FromOrchestrator_BenchmarkChallenge{BenchmarkChallenge: c}})
	select {
	case a := <-q.answer:
		return a, time.Since(begin), nil
	case <-timer.C:
		s.exam.timedOut = q
		return nil, limit, nil
	case <-s.conn.Closed():
		return nil, 0, errSessionEnded
	case <-s.gw.ctx.Done():
		return nil, 0, errSessionEnded
	}
}

// answered takes an answer to the question of now. Any other is late or a repeat, and proves nothing.
func (s *session) handleAnswer(a *workerv1.BenchmarkAnswer) {
	if q := s.asked.Load(); q != nil && bytes.Equal(a.GetNonce(), q.nonce) {
		select {
		case q.answer <- a:
		default:
		}
	}
}

// again lets a worker that may only have been busy rest before its next test: until the answer that is late has come,
// and then for the pause. It tells the worker why, in a request to prepare what it has prepared already.
func (s *session) waitBeforeRetry(why error, pause time.Duration) error {
	r := new(rejection)
	errors.As(why, &r)
	if s.exam.module != nil {
		s.send(&workerv1.FromOrchestrator{Kind: &workerv1.FromOrchestrator_BenchmarkChallenge{BenchmarkChallenge: &workerv1.BenchmarkChallenge{
			Nonce: randomBytes(16), Module: s.exam.module, Prepare: true, Again: clip(r.detail) + "; the next test is in " + pause.String(),
		}}})
	}
	if err := s.awaitLateAnswer(); err != nil {
		return err
	}
	return s.wait(nil, pause)
}

// catchUp waits for the answer that is late, if there is one: until then the worker is busy with it.
func (s *session) awaitLateAnswer() error {
	late := s.exam.timedOut
	if late == nil {
		return nil
	}
	s.exam.timedOut = nil
	return s.wait(late.answer, s.gw.cfg.Benchmark.PrepareTimeout)
}

// wait ends with the answer, if one is waited for, or after the limit. It is errEnded when the session ends first.
func (s *session) wait(answer <-chan *workerv1.BenchmarkAnswer, limit time.Duration) error {
	timer := time.NewTimer(limit)
	defer timer.Stop()
	select {
	case <-answer:
	case <-timer.C:
	case <-s.conn.Closed():
		return errSessionEnded
	case <-s.gw.ctx.Done():
		return errSessionEnded
	}
	return nil
}
