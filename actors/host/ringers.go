package host

import (
	"context"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/ringer"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// ringers submits the ringers that their room chooses. A chosen job whose ringer was not submitted when the process
// ended gets none.
type ringers struct {
	host  *Host
	key   *ringer.Key
	queue chan string // jobs that were chosen; what does not fit has no ringer

	mu   sync.Mutex
	open ringer.Open
}

const ringerQueueSize = 1024

func newRingers(h *Host, key []byte) *ringers {
	return &ringers{host: h, key: ringer.NewKey(key), queue: make(chan string, ringerQueueSize)}
}

// see takes note of verdicts. It runs on the goroutines of all jobs, and decides most of them by one look.
func (r *ringers) see(to actors.Address, facts []events.Fact) {
	if to.Room != actors.JobType || len(facts) == 0 {
		return
	}
	switch f := facts[len(facts)-1].(type) {
	case *eventv1.TaskVerified:
		switch f.Basis {
		case eventv1.VerdictBasis_VERDICT_BASIS_KNOWN_ANSWER:
			r.markClosed(to.ID)
		case eventv1.VerdictBasis_VERDICT_BASIS_QUORUM:
			if !r.key.Chooses(to.ID, r.host.cfg.Policy().GetRingerPerMillion()) {
				return
			}
			select {
			case r.queue <- to.ID:
			default:
				r.host.counters.ringersSkipped.Add(1)
			}
		}
	case *eventv1.JobDeadLettered, *eventv1.JobCancelled:
		r.markClosed(to.ID)
	}
}

func (r *ringers) run() {
	for {
		select {
		case id := <-r.queue:
			if err := r.issue(r.host.ctx, id); err != nil && r.host.ctx.Err() == nil {
				r.host.cfg.Logger.Warn("ringer was not issued", "original", id, "error", err)
			}
		case <-r.host.ctx.Done():
			return
		}
	}
}

// issue submits the ringer of a verified job, unless nobody is there whom it could test. Issuing it twice submits it
// once.
func (r *ringers) issue(ctx context.Context, original string) error {
	state, _, err := r.host.Inspect(ctx, actors.JobAddress(original))
	if err != nil {
		return err
	}
	s, ok := state.(job.State)
	if !ok || !ringer.Fits(&s) {
		return nil
	}
	r.host.referees.requestSpotCheck(ctx, &s)
	chosen, err := r.key.Of(&s, r.host.cfg.Policy())
	if err != nil {
		return err
	}
	eligible, err := query(ctx, r.host, func(d *dispatcher) bool { return d.matcher.Anyone(chosen.Submit.Spec, chosen.Barred) })
	if err != nil {
		return err
	}
	if !eligible || !r.admit(chosen.ID) {
		r.host.counters.ringersSkipped.Add(1)
		return nil
	}
	reply, err := r.host.perform(ctx, actors.JobAddress(chosen.ID), &eventv1.Command{Kind: &eventv1.Command_SubmitJob{SubmitJob: chosen.Submit}})
	if err != nil {
		r.markClosed(chosen.ID)
		return err
	}
	if was, ok := reply.(job.SubmitReply); ok && was.Existing {
		r.markClosed(chosen.ID) // it may have been decided long ago
		return nil
	}
	r.host.counters.ringers.Add(1)
	return nil
}

// admit takes a ringer among the open ones, and cancels the one that makes room for it.
func (r *ringers) admit(id string) bool {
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
func (r *ringers) markClosed(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.open.Close(id)
}
