package gateway

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"github.com/shardy-network/orchestrator/actors/admission"
	"github.com/shardy-network/orchestrator/gateway/socket"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// benchmarker measures one worker: it sends challenges, times the answers, and records the outcomes with the worker's
// entity. It does not decide on admission. The session's reader goroutine calls handleAnswer. All other methods belong to
// the benchmark goroutine, of which a session has at most one.
type benchmarker struct {
	gw     *Gateway
	conn   *socket.Conn
	worker *workerIdentity
	out    messageSender

	pending  atomic.Pointer[pendingChallenge] // the most recent challenge
	progress benchmarkProgress
}

// messageSender queues a message for a worker, and ends the worker's session if that fails.
type messageSender interface {
	send(*workerv1.FromOrchestrator)
}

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
func (b *benchmarker) run(policy *eventv1.AdmissionPolicy) error {
	ctx, cancel := context.WithTimeout(b.gw.ctx, b.gw.cfg.Benchmark.Wait)
	defer cancel()
	done, err := b.gw.benchmarkSlots.acquire(ctx, hostPrefix(b.worker.ip))
	if err != nil {
		return &rejection{reason: eventv1.RejectionReason_REJECTION_REASON_CAPACITY, detail: "too many workers wait for their test"}
	}
	defer done()
	return b.runChallenges(ctx, policy)
}

// examine asks until the plan is done or an answer fails, and records what came of it. The caller has the host's turn.
func (b *benchmarker) runChallenges(ctx context.Context, policy *eventv1.AdmissionPolicy) error {
	b.gw.count.benchmarked.Add(1)
	p := &b.progress
	if len(p.steps) == 0 {
		p.plan(b.worker.profile, policy)
	}
	prepared := make(map[[32]byte]bool)
	for len(p.steps) > 0 {
		step := p.steps[0]
		if admission.Covers(p.proven, b.worker.profile, step) {
			p.steps = p.steps[1:]
			continue
		}
		c, err := b.gw.deps.Challenges.Take(ctx, step.Kind, step.Size)
		if err != nil && ctx.Err() != nil && b.gw.ctx.Err() == nil {
			return &rejection{reason: eventv1.RejectionReason_REJECTION_REASON_CAPACITY, detail: "no test was ready in time"}
		}
		if err != nil {
			return fmt.Errorf("take challenge: %w", err)
		}
		p.module = c.Module[:]
		if !prepared[c.Module] {
			if err := b.prepare(step.Kind, c); err != nil {
				return err
			}
			prepared[c.Module] = true
		}
		begin := time.Now()
		record, err := b.timeChallenge(step, c)
		if err != nil {
			return err
		}
		if resumedAt, _ := b.gw.lastPause(); resumedAt.After(begin) && p.pauseRetries < maxPauseRetries && record.Failure != eventv1.RejectionReason_REJECTION_REASON_CHALLENGE_FAILED {
			p.pauseRetries++
			if err := b.awaitLateAnswer(); err != nil { // the time taken is ours too, and says nothing: the next question will
				return err
			}
			continue
		}
		record.ProofTtlS = policy.GetProofTtlS()
		_, err = b.gw.workerCommand(b.worker, &eventv1.Command{Kind: &eventv1.Command_RecordChallenge{RecordChallenge: record}})
		if err != nil {
			return err
		}
		if !p.record(record) {
			return nil // the verdict is the entity's
		}
	}
	return nil
}

// prepare has the worker fetch and compile a challenge's module, so that this is not timed.
func (b *benchmarker) prepare(kind eventv1.ChallengeKind, c Challenge) error {
	answer, _, err := b.sendChallenge(&workerv1.BenchmarkChallenge{
		Kind: kind, Nonce: randomBytes(len(c.Nonce)), Module: c.Module[:], FuelLimit: c.FuelLimit, Prepare: true,
	}, b.gw.cfg.Benchmark.PrepareTimeout)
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
func (b *benchmarker) timeChallenge(step admission.Challenge, c Challenge) (*eventv1.RecordChallenge, error) {
	limit := time.Duration(step.DeadlineMs) * time.Millisecond
	answer, took, err := b.sendChallenge(&workerv1.BenchmarkChallenge{
		Kind: step.Kind, Nonce: c.Nonce, Module: c.Module[:], Input: c.Input, FuelLimit: c.FuelLimit,
	}, limit+b.gw.cfg.Benchmark.MaxRTT)
	if err != nil {
		return nil, err
	}
	r := &eventv1.RecordChallenge{Kind: step.Kind, Nonce: c.Nonce, Work: c.Work, Fuel: c.Fuel}
	took = b.withoutRTT(took)
	r.ElapsedUs = uint64(max(took.Microseconds(), 1))
	switch {
	case answer == nil || took > limit:
		r.Failure = eventv1.RejectionReason_REJECTION_REASON_CHALLENGE_TIMEOUT
		r.Detail = fmt.Sprintf("no answer within %s", limit)
	case answer.GetFailure() != "":
		r.Failure, r.Detail = eventv1.RejectionReason_REJECTION_REASON_CHALLENGE_FAILED, clip(answer.GetFailure())
	case !bytes.Equal(answer.GetDigest(), c.Digest[:]):
		b.progress.wrongAnswer = true
		r.Failure, r.Detail = eventv1.RejectionReason_REJECTION_REASON_CHALLENGE_FAILED, "wrong answer"
	}
	return r, nil
}

// net is a time without the round trip.
func (b *benchmarker) withoutRTT(took time.Duration) time.Duration {
	return took - min(b.conn.RTT(), b.gw.cfg.Benchmark.MaxRTT, took/4)
}

// ask sends a challenge and times the answer; nil when none came in time. Then the exam remembers that it is late.
func (b *benchmarker) sendChallenge(c *workerv1.BenchmarkChallenge, limit time.Duration) (*workerv1.BenchmarkAnswer, time.Duration, error) {
	q := &pendingChallenge{nonce: c.GetNonce(), answer: make(chan *workerv1.BenchmarkAnswer, 1)}
	b.pending.Store(q)
	b.progress.timedOut = nil
	timer := time.NewTimer(limit)
	defer timer.Stop()
	begin := time.Now()
	b.out.send(&workerv1.FromOrchestrator{Kind: &workerv1.FromOrchestrator_BenchmarkChallenge{BenchmarkChallenge: c}})
	select {
	case a := <-q.answer:
		return a, time.Since(begin), nil
	case <-timer.C:
		b.progress.timedOut = q
		return nil, limit, nil
	case <-b.conn.Closed():
		return nil, 0, errSessionEnded
	case <-b.gw.ctx.Done():
		return nil, 0, errSessionEnded
	}
}

// answered takes an answer to the question of now. Any other is late or a repeat, and proves nothing.
func (b *benchmarker) handleAnswer(a *workerv1.BenchmarkAnswer) {
	if q := b.pending.Load(); q != nil && bytes.Equal(a.GetNonce(), q.nonce) {
		select {
		case q.answer <- a:
		default:
		}
	}
}

// again lets a worker that may only have been busy rest before its next test: until the answer that is late has come,
// and then for the pause. It tells the worker why, in a request to prepare what it has prepared already.
func (b *benchmarker) waitBeforeRetry(why error, pause time.Duration) error {
	r := new(rejection)
	errors.As(why, &r)
	if b.progress.module != nil {
		b.out.send(&workerv1.FromOrchestrator{Kind: &workerv1.FromOrchestrator_BenchmarkChallenge{BenchmarkChallenge: &workerv1.BenchmarkChallenge{
			Nonce: randomBytes(16), Module: b.progress.module, Prepare: true, Again: clip(r.detail) + "; the next test is in " + pause.String(),
		}}})
	}
	if err := b.awaitLateAnswer(); err != nil {
		return err
	}
	return b.wait(nil, pause)
}

// catchUp waits for the answer that is late, if there is one: until then the worker is busy with it.
func (b *benchmarker) awaitLateAnswer() error {
	late := b.progress.timedOut
	if late == nil {
		return nil
	}
	b.progress.timedOut = nil
	return b.wait(late.answer, b.gw.cfg.Benchmark.PrepareTimeout)
}

// wait ends with the answer, if one is waited for, or after the limit. It is errEnded when the session ends first.
func (b *benchmarker) wait(answer <-chan *workerv1.BenchmarkAnswer, limit time.Duration) error {
	timer := time.NewTimer(limit)
	defer timer.Stop()
	select {
	case <-answer:
	case <-timer.C:
	case <-b.conn.Closed():
		return errSessionEnded
	case <-b.gw.ctx.Done():
		return errSessionEnded
	}
	return nil
}

// mayPass reports whether err is a rejection that a busy machine may be to blame for.
func (b *benchmarker) isRetryable(err error) bool {
	var rejected *rejection
	return errors.As(err, &rejected) && !b.progress.wrongAnswer && admission.MayPass(rejected.reason, b.worker.profile, b.gw.deps.Admission())
}
