package gateway

import (
	"context"
	"errors"
	"time"

	"github.com/shardy-network/orchestrator/actors/admission"
	"github.com/shardy-network/orchestrator/actors/admission/challenge"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// cardLimit bounds one product of a graphics card. A slower one is none.
const gpuTimeout = 30 * time.Second

// weigh measures the graphics card that the worker claims, once a session: products of growing matrices, of which the fastest
// counts. Whatever comes of it, the worker is admitted for the rest: who answers late or wrongly has no card, which is no fault.
// It takes no turn among the hosts that are tested, since it costs this machine next to nothing.
func (b *benchmarker) measureGPU() error {
	if b.progress.gpuMeasured || !admission.GPUUnproven(b.worker.profile, b.progress.proven) {
		return nil
	}
	b.progress.gpuMeasured = true
	var best *eventv1.RecordChallenge
	for side := challenge.NextSide(0, 0); side > 0; {
		r, err := b.timeMatrixProduct(side)
		b.progress.timedOut = nil // a card that is busy keeps nobody from the rest
		if errors.Is(err, errSessionEnded) {
			return err
		}
		if err != nil {
			b.gw.log.Error("graphics card could not be tested", "worker", b.worker.shortKey(), "error", err)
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
	best.ProofTtlS = b.gw.deps.Admission().GetProofTtlS()
	_, err := b.gw.workerCommand(b.worker, &eventv1.Command{Kind: &eventv1.Command_RecordChallenge{RecordChallenge: best}})
	return err
}

const (
	challengePassed   = eventv1.RejectionReason_REJECTION_REASON_UNSPECIFIED
	challengeTimedOut = eventv1.RejectionReason_REJECTION_REASON_CHALLENGE_TIMEOUT
	challengeFailed   = eventv1.RejectionReason_REJECTION_REASON_CHALLENGE_FAILED
)

// better is which of two answers of a card counts: a wrong one, whatever came before it, and else the fastest. A card that has
// computed one product and not the next, larger one keeps what it has shown.
func betterGPUResult(best, next *eventv1.RecordChallenge) *eventv1.RecordChallenge {
	switch {
	case best == nil || next.Failure == challengeFailed:
		return next
	case next.Failure == challengePassed && next.Work/next.ElapsedUs > best.Work/best.ElapsedUs:
		return next
	}
	return best
}

// multiply times one product. What went wrong with it is part of the record; a card that could not compute it counts as late.
func (b *benchmarker) timeMatrixProduct(side int) (*eventv1.RecordChallenge, error) {
	const kind = eventv1.ChallengeKind_CHALLENGE_KIND_GPU
	ctx, cancel := context.WithTimeout(b.gw.ctx, b.gw.cfg.CommandTimeout)
	defer cancel()
	c, err := b.gw.deps.Challenges.Take(ctx, kind, uint64(side))
	if err != nil {
		return nil, err
	}
	q := &workerv1.BenchmarkChallenge{ // another input, with which the card gets into its stride
		Kind: kind, Nonce: randomBytes(len(c.Nonce)), Module: c.Module[:], Input: randomBytes(len(c.Input)), FuelLimit: c.FuelLimit, Prepare: true,
	}
	answer, _, err := b.sendChallenge(q, b.gw.cfg.Benchmark.PrepareTimeout)
	took := time.Duration(0)
	if err == nil && answer != nil && answer.GetFailure() == "" {
		q.Nonce, q.Input, q.Prepare = c.Nonce, c.Input, false
		answer, took, err = b.sendChallenge(q, gpuTimeout+b.gw.cfg.Benchmark.MaxRTT)
		took = b.withoutRTT(took)
	}
	if err != nil {
		return nil, err
	}
	r := &eventv1.RecordChallenge{Kind: kind, Nonce: c.Nonce, Work: c.Work, Fuel: c.Fuel, ElapsedUs: uint64(max(took.Microseconds(), 1))}
	switch {
	case answer == nil || took > gpuTimeout:
		r.Failure, r.Detail = challengeTimedOut, "the graphics card did not answer in time"
	case answer.GetFailure() != "":
		r.Failure, r.Detail = challengeTimedOut, clip(answer.GetFailure())
	case c.Holds == nil || !c.Holds(answer.GetOutput()):
		r.Failure, r.Detail = challengeFailed, "the graphics card gave a wrong answer"
	}
	return r, nil
}
