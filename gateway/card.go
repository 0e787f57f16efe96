package gateway

import (
	"context"
	"errors"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/admission"
	"github.com/shardy-network/orchestrator/actors/admission/challenge"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// cardLimit bounds one product of a graphics card. A slower one is none.
const cardLimit = 30 * time.Second

// weigh measures the graphics card that the worker claims, once a session: products of growing matrices, of which the fastest
// counts. Whatever comes of it, the worker is admitted for the rest: who answers late or wrongly has no card, which is no fault.
// It takes no turn among the hosts that are tested, since it costs this machine next to nothing.
func (s *session) weigh() error {
	if s.exam.weighed || !admission.GPUUnproven(s.profile, s.exam.proven) {
		return nil
	}
	s.exam.weighed = true
	var best *eventv1.RecordChallenge
	for side := challenge.NextSide(0, 0); side > 0; {
		r, err := s.multiply(side)
		s.exam.late = nil // a card that is busy keeps nobody from the rest
		if errors.Is(err, errEnded) {
			return err
		}
		if err != nil {
			s.door.log.Error("graphics card could not be tested", "worker", s.short(), "error", err)
			break
		}
		best = better(best, r)
		if r.Failure != passed {
			break
		}
		side = challenge.NextSide(side, r.ElapsedUs)
	}
	if best == nil {
		return nil
	}
	best.ProofTtlS = s.door.deps.Admission().GetProofTtlS()
	_, err := s.door.do(actors.WorkerAddress(s.key[:]), &eventv1.Command{Kind: &eventv1.Command_RecordChallenge{RecordChallenge: best}})
	return s.refused(err)
}

const (
	passed = eventv1.RejectionReason_REJECTION_REASON_UNSPECIFIED
	late   = eventv1.RejectionReason_REJECTION_REASON_CHALLENGE_TIMEOUT
	wrong  = eventv1.RejectionReason_REJECTION_REASON_CHALLENGE_FAILED
)

// better is which of two answers of a card counts: a wrong one, whatever came before it, and else the fastest. A card that has
// computed one product and not the next, larger one keeps what it has shown.
func better(before, now *eventv1.RecordChallenge) *eventv1.RecordChallenge {
	switch {
	case before == nil || now.Failure == wrong:
		return now
	case now.Failure == passed && now.Work/now.ElapsedUs > before.Work/before.ElapsedUs:
		return now
	}
	return before
}

// multiply times one product. What went wrong with it is part of the record; a card that could not compute it counts as late.
func (s *session) multiply(side int) (*eventv1.RecordChallenge, error) {
	const kind = eventv1.ChallengeKind_CHALLENGE_KIND_GPU
	ctx, cancel := context.WithTimeout(s.door.ctx, s.door.cfg.CommandTimeout)
	defer cancel()
	c, err := s.door.deps.Challenges.Take(ctx, kind, uint64(side))
	if err != nil {
		return nil, err
	}
	q := &workerv1.BenchmarkChallenge{ // another input, with which the card gets into its stride
		Kind: kind, Nonce: randomBytes(len(c.Nonce)), Module: c.Module[:], Input: randomBytes(len(c.Input)), FuelLimit: c.FuelLimit, Prepare: true,
	}
	answer, _, err := s.ask(q, s.door.cfg.Benchmark.PrepareTimeout)
	took := time.Duration(0)
	if err == nil && answer != nil && answer.GetFailure() == "" {
		q.Nonce, q.Input, q.Prepare = c.Nonce, c.Input, false
		answer, took, err = s.ask(q, cardLimit+s.door.cfg.Benchmark.MaxRTT)
		took = s.net(took)
	}
	if err != nil {
		return nil, err
	}
	r := &eventv1.RecordChallenge{Kind: kind, Nonce: c.Nonce, Work: c.Work, Fuel: c.Fuel, ElapsedUs: uint64(max(took.Microseconds(), 1))}
	switch {
	case answer == nil || took > cardLimit:
		r.Failure, r.Detail = late, "the graphics card did not answer in time"
	case answer.GetFailure() != "":
		r.Failure, r.Detail = late, clip(answer.GetFailure())
	case c.Holds == nil || !c.Holds(answer.GetOutput()):
		r.Failure, r.Detail = wrong, "the graphics card gave a wrong answer"
	}
	return r, nil
}
