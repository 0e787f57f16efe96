package checks

import (
	"context"
	"time"

	"github.com/shardy-network/orchestrator/actors/host/stored"
	"github.com/shardy-network/orchestrator/actors/verification/sample"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A SampleRunner is a Referee with a budget for samples. The orchestrator's referee documents its methods.
type SampleRunner interface {
	Machines() int
	RunSample(ctx, wanted context.Context, q sample.Request) sample.Answer
}

// An IdleRunner is a SampleRunner that also uses idle cores.
type IdleRunner interface {
	IdleCores() int
	RunIdle(ctx, wanted context.Context, q sample.Request) (_ sample.Answer, ok bool)
}

// sampleGrace is how long a run goes on when it is no longer wanted. Stopping it restarts the sandbox.
const sampleGrace = time.Second

func (r *Referees) machines() int {
	switch referee := r.cfg.Referee.(type) {
	case nil:
		return 0
	case SampleRunner:
		return referee.Machines()
	}
	return 1
}

// sampleRuns returns the number of checks that can run at once.
func (r *Referees) sampleRuns() int {
	if idle, ok := r.cfg.Referee.(IdleRunner); ok {
		return max(r.cfg.RefereeRuns, idle.IdleCores())
	}
	return r.cfg.RefereeRuns
}

// runSample computes a chunk on an idle core, or else when it is the turn of samples. The waiting pipelines take
// turns too. ctx ends with the host.
func (r *Referees) runSample(ctx, wanted context.Context, q sample.Request) (a sample.Answer) {
	q.Used = r.usage.of(q.Spec)
	defer func() { r.usage.charge(q.Spec, a.Used) }()
	running, stop := context.WithCancel(ctx)
	defer stop()
	defer context.AfterFunc(wanted, func() { time.AfterFunc(sampleGrace, stop) })()
	if idle, ok := r.cfg.Referee.(IdleRunner); ok && wanted.Err() == nil {
		if a, ok := idle.RunIdle(ctx, running, q); ok {
			return a
		}
	}
	queues := r.short
	if _, served := r.cfg.Referee.(LongRunner); q.Long && served {
		queues = r.long
	}
	answer := make(chan sample.Answer, 1)
	run := func(ctx context.Context) {
		// A long run gives way to any other request for its sandbox, but only once, or it might never end.
		if q.Long && !q.Interrupted {
			r.longSample.Store(&stop)
			if queues.waiting() > 0 {
				stop()
			}
		}
		answer <- r.answer(ctx, running, q)
	}
	stalled := time.After(sample.MaxQueueTime)
	for {
		select {
		case queues.samples <- request{run: run}:
			a = <-answer
			a.Interrupted = a.Ruling == nil && (q.Interrupted || running.Err() != nil)
			return a
		case <-stalled:
			if q.Stalls != nil {
				q.Stalls()
			}
		case <-wanted.Done():
			return q.Later(0)
		}
	}
}

func (r *Referees) answer(ctx, wanted context.Context, q sample.Request) sample.Answer {
	if runner, ok := r.cfg.Referee.(SampleRunner); ok {
		return runner.RunSample(ctx, wanted, q)
	}
	a := stored.Answer(wanted, r.cfg.Blobs, q, func() *eventv1.RecordReferee { return r.cfg.Referee.Run(wanted, q.Spec, true) })
	if a.Ruling == nil || a.Ruling.Outcome == eventv1.RefereeOutcome_REFEREE_OUTCOME_NO_BUDGET {
		return sample.Answer{Wait: maxSamplerPause}
	}
	return a
}
