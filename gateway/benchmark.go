package gateway

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/shardy-network/orchestrator/actors/admission"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// benchmarker measures one worker: it sends challenges (benchmark tasks with known answers), times
// the answers, and records the outcomes with the worker's entity. It does not decide on admission.
// The session's reader goroutine calls handleAnswer. All other methods belong to the benchmark
// goroutine, of which a session has at most one.
type benchmarker struct {
	*workerConn

	pending  atomic.Pointer[pendingChallenge] // the most recent challenge
	batch    atomic.Pointer[challengeBatch]   // nil unless parallel challenges are running
	progress benchmarkProgress
}

// pendingChallenge is a challenge that has been sent. Each challenge has its own nonce, so a late
// or repeated answer cannot be mistaken for the answer to another challenge.
type pendingChallenge struct {
	nonce  []byte
	answer chan *workerv1.BenchmarkAnswer // has capacity 1
}

// benchmarkProgress is the state of a worker's benchmark. It belongs to the benchmark goroutine.
type benchmarkProgress struct {
	steps       []admission.Challenge // remaining challenges; if empty, the next run makes a new plan
	proven      *eventv1.Proven       // the best measured speed and memory so far
	module      []byte                // hash of the last challenge's module; nil before the first challenge
	lastFailure *rejection            // nil if the last challenge was passed
	timedOut    *pendingChallenge     // a challenge that timed out; the worker is busy with it until it answers
	wrongAnswer bool                  // an answer was wrong, which load on the machine cannot explain

	admitted    bool // the worker has a tier, and may be running tasks
	gpuMeasured bool // the GPU has been benchmarked in this session

	pauseRetries int // challenges repeated because this process was paused while timing them
}

// maxPauseRetries limits how many challenges are repeated because this process was paused.
const maxPauseRetries = 8

// plan sets p.steps to the challenges that are needed to verify the capabilities that the worker
// claims, leaving out those that its measured results already cover.
func (p *benchmarkProgress) plan(claim *eventv1.Profile, challenges []admission.Challenge) {
	p.steps = []admission.Challenge{}
	for _, step := range challenges {
		if !admission.Covers(p.proven, claim, step) {
			p.steps = append(p.steps, step)
		}
	}
}

// maxFirstFlop limits the size of a worker's first compute challenge, whatever speed it claims.
const maxFirstFlop = 1 << 28

// next moves the most urgent of the remaining challenges to the front, and returns it. A worker that
// has the speed of the first tier proves that tier's memory before anything else.
func (p *benchmarkProgress) next(claim *eventv1.Profile, first *eventv1.TierFloor) admission.Challenge {
	sure := admission.Sure(claim, p.proven)
	i := slices.IndexFunc(p.steps, isMemoryChallenge)
	fastEnough := sure.Mflops >= max(first.Mflops, 1)
	lacksMemory := sure.MemoryBytes < max(first.MemoryBytes, 1)
	if i > 0 && fastEnough && lacksMemory {
		p.steps[0], p.steps[i] = p.steps[i], p.steps[0]
	}
	step := p.steps[0]
	switch {
	case !isMemoryChallenge(step) && sure.Mflops == 0:
		step.Size = min(step.Size, maxFirstFlop)
	case isMemoryChallenge(step) && sure.Mflops > 0:
		// A machine that is slower than it claims, or is busy, needs longer to fill its memory too.
		step.DeadlineMs = max(step.DeadlineMs, admission.MemoryDeadlineMs(step.Size, sure.Mflops))
	}
	return step
}

func isMemoryChallenge(c admission.Challenge) bool {
	return c.Kind == eventv1.ChallengeKind_CHALLENGE_KIND_MEMORY
}

// incomplete reports whether challenges were postponed, or the claimed memory or GPU is still to be tested.
func (p *benchmarkProgress) incomplete(claim *eventv1.Profile, challenges []admission.Challenge) bool {
	untested := slices.ContainsFunc(challenges, func(c admission.Challenge) bool {
		return isMemoryChallenge(c) && !admission.Covers(p.proven, claim, c)
	})
	return untested || len(p.steps) > 0 || p.needsGPUTest(claim)
}

func (p *benchmarkProgress) needsGPUTest(claim *eventv1.Profile) bool {
	return !p.gpuMeasured && admission.GPUUnproven(claim, p.proven)
}

// record applies the outcome of the first remaining challenge. It reports whether the next
// challenge may follow at once.
func (p *benchmarkProgress) record(r *eventv1.RecordChallenge) bool {
	p.lastFailure = nil
	if r.Failure != eventv1.RejectionReason_REJECTION_REASON_UNSPECIFIED {
		p.lastFailure = &rejection{reason: r.Failure, detail: r.Detail}
	}
	compute := r.Kind == eventv1.ChallengeKind_CHALLENGE_KIND_COMPUTE
	switch r.Failure {
	case eventv1.RejectionReason_REJECTION_REASON_UNSPECIFIED:
		proven := &eventv1.Proven{
			Mflops:      p.proven.GetMflops(),
			MemoryBytes: p.proven.GetMemoryBytes(),
			ExpiresUs:   math.MaxInt64,
			GpuMops:     p.proven.GetGpuMops(),
		}
		if compute {
			proven.Mflops = max(proven.Mflops, r.Work/r.ElapsedUs)
		} else {
			proven.MemoryBytes = max(proven.MemoryBytes, r.Work)
		}
		p.proven = proven
		p.steps = p.steps[1:]
		return true
	case eventv1.RejectionReason_REJECTION_REASON_CHALLENGE_TIMEOUT:
		if compute && p.proven.GetMflops() > 0 { // There are several compute challenges, and the best result counts.
			p.steps = p.steps[1:]
		}
	default:
		if compute { // The worker's entity also discards the measured results in this case.
			p.proven = nil
		}
		p.steps = nil
	}
	return false
}

// predictRejection returns the reason for which the worker would be rejected with its current
// results, or nil. It lets the caller decide whether to retry the benchmark without asking the
// worker's entity, which records every decision and is therefore asked only once, after the last
// retry.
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

// run sends challenges until none remain or one fails, and records each outcome. Once the worker's
// results suffice for the first tier, it continues only while more reports true.
func (b *benchmarker) run(policy *eventv1.AdmissionPolicy, more func() bool) error {
	b.gw.count.benchmarked.Add(1)
	p := &b.progress
	if len(p.steps) == 0 {
		p.plan(b.profile, b.challenges(policy))
	}
	prepared := make(map[[32]byte]bool)
	for len(p.steps) > 0 {
		step := p.next(b.profile, policy.Tiers[0])
		if admission.Covers(p.proven, b.profile, step) {
			p.steps = p.steps[1:]
			continue
		}
		if p.predictRejection(b.profile, policy) == nil && !more() {
			return nil
		}
		c, err := b.takeChallenge(step)
		if err != nil {
			return err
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
		// If this process was paused, the measurement includes the pause and is repeated. A pause cannot explain a
		// wrong answer or a failure that the worker has reported.
		resumedAt, _ := b.gw.lastPause()
		distorted := resumedAt.After(begin) && record.Failure != challengeFailed
		if distorted && p.pauseRetries < maxPauseRetries {
			p.pauseRetries++
			if err := b.awaitLateAnswer(); err != nil {
				return err
			}
			continue
		}
		if p.admitted && record.Failure != challengePassed && !p.wrongAnswer {
			// An admitted worker runs tasks beside the challenge, and they may have caused the failure. It is
			// therefore not recorded, and the earlier results stay valid.
			p.steps = nil
			return nil
		}
		if err := b.recordChallenge(record, policy); err != nil {
			return err
		}
		if !p.record(record) {
			return nil // The worker's entity decides on admission.
		}
	}
	return nil
}

// takeChallenge waits for a new challenge, unless the worker leaves first.
func (b *benchmarker) takeChallenge(step admission.Challenge) (Challenge, error) {
	b.gw.benchmarks.taking.Add(1)
	defer b.gw.benchmarks.taking.Add(-1)
	ctx, cancel := context.WithTimeout(b.gw.ctx, b.gw.cfg.Benchmark.Wait)
	defer cancel()
	go func() {
		select {
		case <-b.conn.Closed():
			cancel()
		case <-ctx.Done():
		}
	}()
	c, err := b.gw.deps.Challenges.Take(ctx, step.Kind, step.Size)
	switch {
	case err == nil:
		return c, nil
	case errors.Is(ctx.Err(), context.Canceled):
		return c, errSessionEnded
	case ctx.Err() != nil:
		return c, &rejection{
			reason: eventv1.RejectionReason_REJECTION_REASON_CAPACITY,
			detail: "the orchestrator could not generate a challenge in time",
		}
	}
	return c, fmt.Errorf("get a challenge: %w", err)
}

func (b *benchmarker) recordChallenge(r *eventv1.RecordChallenge, policy *eventv1.AdmissionPolicy) error {
	r.ProofTtlS = policy.GetProofTtlS()
	_, err := b.gw.commands.workerCommand(&b.workerIdentity, &eventv1.Command{
		Kind: &eventv1.Command_RecordChallenge{RecordChallenge: r},
	})
	return err
}

// prepare makes the worker fetch and compile a challenge's module, so that this work is not timed.
func (b *benchmarker) prepare(kind eventv1.ChallengeKind, c Challenge) error {
	answer, _, err := b.sendChallenge(&workerv1.BenchmarkChallenge{
		Kind: kind, Nonce: randomBytes(len(c.Nonce)), Module: c.Module[:], FuelLimit: c.FuelLimit, Prepare: true,
	}, b.gw.cfg.Benchmark.PrepareTimeout)
	switch {
	case err != nil:
		return err
	case answer == nil:
		return &rejection{
			reason: eventv1.RejectionReason_REJECTION_REASON_CHALLENGE_TIMEOUT,
			detail: "the worker did not load the challenge's module in time",
		}
	case answer.GetFailure() != "":
		return &rejection{
			reason: eventv1.RejectionReason_REJECTION_REASON_CHALLENGE_FAILED,
			detail: clip(answer.GetFailure()),
		}
	}
	return nil
}

// timeChallenge sends one challenge and times the answer. The worker's failures are reported in the
// record, not as an error.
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
		r.Failure = eventv1.RejectionReason_REJECTION_REASON_CHALLENGE_FAILED
		r.Detail = "wrong answer"
	}
	return r, nil
}

// withoutRTT deducts the network round-trip time from a measured time. It deducts at most
// Benchmark.MaxRTT, and at most three quarters of the measurement. That is enough for a machine at
// the minimum speed of tier 2 at any distance up to MaxRTT, and a worker that delays its pongs cannot
// appear more than four times as fast as it is.
func (b *benchmarker) withoutRTT(took time.Duration) time.Duration {
	return took - min(b.conn.RTT(), b.gw.cfg.Benchmark.MaxRTT, took*3/4)
}

// sendChallenge sends a challenge and returns the answer and the time it took. If no answer arrives
// within limit, the answer is nil and the challenge is stored in progress.timedOut.
func (b *benchmarker) sendChallenge(
	c *workerv1.BenchmarkChallenge, limit time.Duration,
) (*workerv1.BenchmarkAnswer, time.Duration, error) {
	q := &pendingChallenge{nonce: c.GetNonce(), answer: make(chan *workerv1.BenchmarkAnswer, 1)}
	b.pending.Store(q)
	b.progress.timedOut = nil
	timer := time.NewTimer(limit)
	defer timer.Stop()
	begin := time.Now()
	b.send(&workerv1.FromOrchestrator{Kind: &workerv1.FromOrchestrator_BenchmarkChallenge{BenchmarkChallenge: c}})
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

// handleAnswer accepts an answer to the current challenge. It ignores late and repeated answers.
func (b *benchmarker) handleAnswer(a *workerv1.BenchmarkAnswer) {
	if batch := b.batch.Load(); batch != nil {
		batch.handleAnswer(a)
	}
	if q := b.pending.Load(); q != nil && bytes.Equal(a.GetNonce(), q.nonce) {
		select {
		case q.answer <- a:
		default:
		}
	}
}

// waitBeforeRetry gives a worker that may have been busy time to recover. It waits for the answer
// to a challenge that timed out, if any, and then for pause. It tells the worker why the benchmark
// is repeated, in the Again field of a BenchmarkChallenge that merely asks it to load the previous
// module.
func (b *benchmarker) waitBeforeRetry(why error, pause time.Duration) error {
	r := new(rejection)
	errors.As(why, &r)
	if b.progress.module != nil {
		b.send(&workerv1.FromOrchestrator{
			Kind: &workerv1.FromOrchestrator_BenchmarkChallenge{BenchmarkChallenge: &workerv1.BenchmarkChallenge{
				Nonce:   randomBytes(16),
				Module:  b.progress.module,
				Prepare: true,
				Again:   clip(r.detail) + "; the next benchmark starts in " + pause.String(),
			}},
		})
	}
	if err := b.awaitLateAnswer(); err != nil {
		return err
	}
	return b.wait(nil, pause)
}

// awaitLateAnswer waits for the answer to a challenge that timed out, if any, because the worker is
// busy until then.
func (b *benchmarker) awaitLateAnswer() error {
	late := b.progress.timedOut
	if late == nil {
		return nil
	}
	b.progress.timedOut = nil
	return b.wait(late.answer, b.gw.cfg.Benchmark.PrepareTimeout)
}

// wait returns when an answer arrives or limit has passed. The channel may be nil. It returns
// errSessionEnded if the session ends first.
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

// isRetryable reports whether err is a rejection that load on the worker's machine could explain.
func (b *benchmarker) isRetryable(err error) bool {
	var rejected *rejection
	return errors.As(err, &rejected) && !b.progress.wrongAnswer &&
		admission.MayPass(rejected.reason, b.profile, b.gw.deps.Admission())
}
