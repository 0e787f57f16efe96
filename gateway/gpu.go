package gateway

import (
	"context"
	"errors"
	"time"

	"github.com/shardy-network/orchestrator/actors/admission/challenge"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// gpuTimeout is the time limit for one matrix multiplication. A slower GPU is treated as absent.
const gpuTimeout = 30 * time.Second

// measureGPU benchmarks the GPU that the worker claims. It times
// multiplications of growing matrices and records the fastest. The outcome does not affect
// admission: a worker that answers wrongly, or never in time, is treated as having no GPU, without
// penalty.
func (b *benchmarker) measureGPU() error {
	b.progress.gpuMeasured = true
	var best *eventv1.RecordChallenge
	for side := challenge.NextSide(0, 0); side > 0; {
		r, err := b.timeMatrixProduct(side)
		b.progress.timedOut = nil // Do not wait for a late answer from the GPU before sending other challenges.
		if errors.Is(err, errSessionEnded) {
			return err
		}
		if err != nil {
			b.gw.log.Error("cannot benchmark the worker's GPU", "worker", b.shortKey(), "error", err)
			break
		}
		best = betterGPUResult(best, r)
		if r.Failure != challengePassed {
			break
		}
		side = challenge.NextSide(side, r.ElapsedUs)
	}
	if best == nil {
		return nil
	}
	return b.recordChallenge(best, b.gw.deps.Admission())
}

const (
	challengePassed   = eventv1.RejectionReason_REJECTION_REASON_UNSPECIFIED
	challengeTimedOut = eventv1.RejectionReason_REJECTION_REASON_CHALLENGE_TIMEOUT
	challengeFailed   = eventv1.RejectionReason_REJECTION_REASON_CHALLENGE_FAILED
)

// betterGPUResult returns the GPU result to keep. A wrong answer overrides any earlier result.
// Otherwise the faster result wins, so a GPU that times out on a larger matrix keeps the speed that
// it has already shown.
func betterGPUResult(best, next *eventv1.RecordChallenge) *eventv1.RecordChallenge {
	switch {
	case best == nil || next.Failure == challengeFailed:
		return next
	case next.Failure == challengePassed && next.Work/next.ElapsedUs > best.Work/best.ElapsedUs:
		return next
	}
	return best
}

// timeMatrixProduct times one multiplication of matrices with the given side length. The worker's
// failures are reported in the record, not as an error. A GPU that cannot compute the product
// counts as having timed out.
func (b *benchmarker) timeMatrixProduct(side int) (*eventv1.RecordChallenge, error) {
	const kind = eventv1.ChallengeKind_CHALLENGE_KIND_GPU
	ctx, cancel := context.WithTimeout(b.gw.ctx, b.gw.cfg.CommandTimeout)
	defer cancel()
	c, err := b.gw.deps.Challenges.Take(ctx, kind, uint64(side))
	if err != nil {
		return nil, err
	}
	q := &workerv1.BenchmarkChallenge{ // Warm up the GPU with a different input.
		Kind:      kind,
		Nonce:     randomBytes(len(c.Nonce)),
		Module:    c.Module[:],
		Input:     randomBytes(len(c.Input)),
		FuelLimit: c.FuelLimit,
		Prepare:   true,
	}
	answer, _, err := b.sendChallenge(q, b.gw.cfg.Benchmark.PrepareTimeout)
	took := time.Duration(0)
	if err == nil && answer != nil && answer.GetFailure() == "" {
		q.Nonce = c.Nonce
		q.Input = c.Input
		q.Prepare = false
		answer, took, err = b.sendChallenge(q, gpuTimeout+b.gw.cfg.Benchmark.MaxRTT)
		took = b.withoutRTT(took)
	}
	if err != nil {
		return nil, err
	}
	r := &eventv1.RecordChallenge{
		Kind:      kind,
		Nonce:     c.Nonce,
		Work:      c.Work,
		Fuel:      c.Fuel,
		ElapsedUs: uint64(max(took.Microseconds(), 1)),
	}
	switch {
	case answer == nil || took > gpuTimeout:
		r.Failure = challengeTimedOut
		r.Detail = "the GPU did not answer in time"
	case answer.GetFailure() != "":
		r.Failure, r.Detail = challengeTimedOut, clip(answer.GetFailure())
	case c.Holds == nil || !c.Holds(answer.GetOutput()):
		r.Failure = challengeFailed
		r.Detail = "the GPU returned a wrong answer"
	}
	return r, nil
}
