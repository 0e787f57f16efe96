package checks

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/ringer"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// ringers submits the ringers that their room chooses. A chosen job whose ringer was not submitted when the process
// ended gets none.
type Ringers struct {
	cfg      *Config
	host     Host
	referees *Referees
	key      *ringer.Key // nil if Config.RingerKey is empty, which disables ringers
	queue    chan string // jobs that were chosen; what does not fit has no ringer

	issued, skipped atomic.Int64

	mu   sync.Mutex
	open ringer.Open
}

const ringerQueueSize = 1024

func newRingers(cfg *Config, host Host, referees *Referees) *Ringers {
	r := &Ringers{cfg: cfg, host: host, referees: referees}
	if len(cfg.RingerKey) > 0 {
		r.key, r.queue = ringer.NewKey(cfg.RingerKey), make(chan string, ringerQueueSize)
	}
	return r
}

// Counts returns how many ringers have been issued, how many chosen jobs got none, and how many ringers are open.
func (r *Ringers) Counts() (issued, skipped int64, open int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.issued.Load(), r.skipped.Load(), len(r.open)
}

// see takes note of verdicts. It runs on the goroutines of all jobs, and decides most of them by one look.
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
			if err := r.Issue(ctx, id); err != nil && ctx.Err() == nil {
				r.cfg.Logger.Warn("ringer was not issued", "original", id, "error", err)
			}
		case <-ctx.Done():
			return
		}
	}
}

// issue submits the ringer of a verified job, unless nobody is there whom it could test. Issuing it twice submits it
// once.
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
	reply, err := r.host.Perform(ctx, actors.JobAddress(chosen.ID), &eventv1.Command{Kind: &eventv1.Command_SubmitJob{SubmitJob: chosen.Submit}})
	if err != nil {
		r.markClosed(chosen.ID)
		return err
	}
	if was, ok := reply.(job.SubmitReply); ok && was.Existing {
		r.markClosed(chosen.ID) // it may have been decided long ago
		return nil
	}
	r.issued.Add(1)
	return nil
}

// admit takes a ringer among the open ones, and cancels the one that makes room for it.
func (r *Ringers) Admit(id string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	cancel, ok := r.open.Admit(id, time.Now())
	if cancel != "" {
		r.host.Tell(actors.JobAddress(cancel), &eventv1.Command{Kind: &eventv1.Command_CancelJob{
			CancelJob: &eventv1.CancelJob{By: "ringers", Reason: "there was nobody to be tested"},
		}}, nil)
	}
	return ok
}

// closed forgets a ringer that is decided.
func (r *Ringers) markClosed(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.open.Close(id)
}
