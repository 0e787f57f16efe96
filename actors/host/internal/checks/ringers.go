package checks

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/verification/ringer"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Ringers submits the ringers that package ringer selects: copies of verified jobs whose known
// answer tests another worker. If the process ends after a job was selected but before its ringer
// was submitted, the job gets no ringer.
type Ringers struct {
	cfg      *Config
	host     Host
	referees *Referees
	key      *ringer.Key // nil if Config.RingerKey is empty, which disables ringers
	queue    chan string // the IDs of selected jobs; a job that does not fit gets no ringer

	issued, skipped atomic.Int64

	mu   sync.Mutex
	open ringer.Open
}

const ringerQueueSize = 1024

func newRingers(cfg *Config, host Host, referees *Referees) *Ringers {
	r := &Ringers{cfg: cfg, host: host, referees: referees}
	if len(cfg.RingerKey) > 0 {
		r.key = ringer.NewKey(cfg.secret())
		r.queue = make(chan string, ringerQueueSize)
	}
	return r
}

// Counts returns how many ringers have been issued, how many chosen jobs got none, and how many ringers are open.
func (r *Ringers) Counts() (issued, skipped int64, open int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.issued.Load(), r.skipped.Load(), len(r.open)
}

// Committed must be called with the durable facts of every decision of this process. It selects
// verified jobs for ringers, and closes the ringers that have ended. It is on the path of every
// command, and examines only the last fact.
func (r *Ringers) Committed(to actors.Address, facts []events.Fact) {
	if r.key == nil || to.Room != actors.JobType || len(facts) == 0 {
		return
	}
	switch f := facts[len(facts)-1].(type) {
	case *eventv1.TaskVerified:
		switch f.Basis {
		case eventv1.VerdictBasis_VERDICT_BASIS_KNOWN_ANSWER:
			r.markClosed(to.ID)
		case eventv1.VerdictBasis_VERDICT_BASIS_QUORUM:
			if !r.key.Chooses(to.ID, r.cfg.Policy().GetRingerPerMillion()) {
				return
			}
			select {
			case r.queue <- to.ID:
			default:
				r.skipped.Add(1)
			}
		}
	case *eventv1.JobDeadLettered, *eventv1.JobCancelled:
		r.markClosed(to.ID)
	}
}

func (r *Ringers) run(ctx context.Context) {
	for {
		select {
		case id := <-r.queue:
			if err := r.Issue(ctx, id); err != nil && ctx.Err() == nil && !errors.Is(err, actors.ErrErasing) {
				r.cfg.Logger.Warn("cannot issue ringer", "original", id, "error", err)
			}
		case <-ctx.Done():
			return
		}
	}
}

// Issue requests a spot check of a verified job and submits its ringer, unless no connected worker
// is eligible for it. A second call for the same job submits no second ringer.
func (r *Ringers) Issue(ctx context.Context, original string) error {
	state, _, err := r.host.Inspect(ctx, actors.JobAddress(original))
	if err != nil {
		return err
	}
	s, ok := state.(job.State)
	if !ok || !ringer.Fits(&s) {
		return nil
	}
	r.referees.requestSpotCheck(ctx, &s)
	chosen, err := r.key.Of(&s, r.cfg.Policy())
	if err != nil {
		return err
	}
	eligible, err := r.host.HasEligibleWorker(ctx, chosen.Submit.Spec, chosen.Barred)
	if err != nil {
		return err
	}
	if !eligible || !r.Admit(chosen.ID) {
		r.skipped.Add(1)
		return nil
	}
	reply, err := r.host.Perform(ctx, actors.JobAddress(chosen.ID), &eventv1.Command{
		Kind: &eventv1.Command_SubmitJob{SubmitJob: chosen.Submit},
	})
	if err != nil {
		r.markClosed(chosen.ID)
		return err
	}
	if was, ok := reply.(job.SubmitReply); ok && was.Existing {
		// The ringer was submitted before and may have been decided long ago, so it must not stay
		// in the list of open ringers.
		r.markClosed(chosen.ID)
		return nil
	}
	r.issued.Add(1)
	return nil
}

// Admit adds a ringer to the list of undecided ringers, and reports whether the list had capacity.
// It may cancel the oldest ringer to make space.
func (r *Ringers) Admit(id string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	cancel, ok := r.open.Admit(id, time.Now())
	if cancel != "" {
		r.host.Tell(actors.JobAddress(cancel), &eventv1.Command{Kind: &eventv1.Command_CancelJob{
			CancelJob: &eventv1.CancelJob{By: "ringers", Reason: "no eligible worker was available to be tested"},
		}}, nil)
	}
	return ok
}

// markClosed removes a job from the open ringers, if it is one of them.
func (r *Ringers) markClosed(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.open.Close(id)
}
