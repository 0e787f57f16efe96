package projections

import (
	"context"
	"errors"
	"time"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/ctxtime"
)

// Standby is implemented by a projection that need not always follow the log, because another process does.
//
//	            a caller of WaitFor has to wait, Needed, or Refresh fails twice
//	          ----------------------------------------------------------->
//	resting                                                                 following
//	          <-----------------------------------------------------------
//	               not Needed, and no caller has waited for two Watches
//
// A resting projection receives no events, and its state is as old as the last Refresh. WaitFor means the same in
// both states, so every answer that must be current has to call it.
type Standby interface {
	// Needed reports whether the projection must follow the log although nobody waits for it.
	Needed() bool
	// Refresh is called regularly while the projection rests and the log grows, but never at the same time as Apply.
	// It may move Position forward by other means, and so bounds what the projection has to read when it resumes.
	// The state that it gets may lack the events of the last Watch.
	Refresh(ctx context.Context) error
}

// errUnneeded stops the tail of a Standby so that it can rest.
var errUnneeded = errors.New("the projection is not needed")

// A Refresh can take long for a large state. The pause after it is therefore refreshPauses times as long as it took,
// but between one and maxRefreshWatches times Options.Watch.
const (
	refreshPauses     = 50
	maxRefreshWatches = 6
)

// rest returns when the projection has to follow the log, or ctx is done.
func (r *projectionRun) rest(ctx context.Context, s Standby) {
	ctx, wake := context.WithCancelCause(ctx)
	defer wake(nil)
	if !r.beginRest(wake) {
		return
	}
	defer r.endRest()
	// Another process may give a state that is slightly old, so one more Refresh follows after the log has stopped
	// growing. These are the heads of the log in the last two rounds.
	var last, beforeLast events.Position
	failed := false // whether the previous round has failed
	for ctx.Err() == nil && !s.Needed() {
		began := time.Now()
		head, err := r.log.Head(ctx)
		if err == nil && head != beforeLast {
			err = s.Refresh(ctx)
		}
		if err != nil && !failed { // The other process may be overloaded, and following would add to the log's load.
			failed = true
			_ = ctxtime.Sleep(ctx, r.opts.Watch) // The loop condition checks ctx.
			continue
		}
		if err != nil {
			r.opts.Logger.Debug("projection resumes following the log", "projection", r.p.Name(), "cause", err)
			return
		}
		failed = false
		beforeLast = last
		last = head
		r.recordRefresh()
		pause := max(refreshPauses*time.Since(began), r.opts.Watch)
		_ = ctxtime.Sleep(ctx, min(pause, maxRefreshWatches*r.opts.Watch)) // The loop condition checks ctx.
	}
}

// beginRest reports false if a caller needs the projection. Otherwise the next such caller calls wake.
func (r *projectionRun) beginRest(wake context.CancelCauseFunc) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.waiters > 0 || len(r.rebuilds) > 0 {
		return false
	}
	r.status.Resting = true
	r.stop = wake
	r.status.Live = false
	r.behindSince = time.Time{}
	r.lag = lagMeter{}
	return true
}

func (r *projectionRun) endRest() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.status.Resting = false
	r.neededAt = time.Now()
	r.status.Position = r.p.Position()
	r.notifyWaiters()
}

func (r *projectionRun) recordRefresh() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.status.Position = r.p.Position()
	r.status.Head = r.status.Position // A resting projection has no lag.
	r.status.Err = nil
}

// mayRest reports whether a projection that follows the log is a Standby that nothing has needed lately.
func (r *projectionRun) mayRest() bool {
	s, ok := r.p.(Standby)
	if !ok || s.Needed() {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.waiters == 0 && time.Since(r.neededAt) >= 2*r.opts.Watch
}
