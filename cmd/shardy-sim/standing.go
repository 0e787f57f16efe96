package main

import (
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/worker"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// The real worker entity decides about trials and quarantines. This file applies them as the gateway does.

const (
	trialTasks   = 16
	trialPauseUs = 5_000_000
)

// A trial limits the tasks that a worker may complete.
type trial struct {
	left, grant uint32 // grant is the next extension of left
	extending   bool
}

func newTrial() *trial { return &trial{left: trialTasks, grant: trialTasks} }

// count adds an outcome to a worker's record. It ignores lost tasks that the referee would have to
// confirm, so attackers are never quarantined for being slow.
func (v *volunteers) count(x actors.CountWork) {
	if x.Redo != nil {
		return
	}
	work := &eventv1.RecordWork{Delta: x.Delta}
	if x.OutvotedIn != "" {
		work.OutvotedIn = []string{x.OutvotedIn}
	}
	v.host.require(actors.WorkerAddress(x.Worker), &eventv1.Command{Kind: &eventv1.Command_RecordWork{RecordWork: work}})
}

// observe applies a fact of a worker's entity.
func (v *volunteers) observe(from actors.Address, fact events.Fact) {
	h := v.host
	w := v.byKey[string(h.entities[from].Look().(*worker.State).Key)]
	switch f := fact.(type) {
	case *eventv1.TrustChanged:
		w.trial = nil
		if !f.Trusted {
			w.trial = newTrial()
		}
		v.updateCredits(w)
	case *eventv1.WorkerQuarantined:
		w.Quarantined = true
		w.trial = nil
		v.publish(w)
		for _, t := range slices.Backward(slices.Clone(w.tasks)) {
			v.strip(t, eventv1.StripReason_STRIP_REASON_DRAINED)
		}
		h.schedule(f.UntilUs-h.nowUs, func() {
			h.require(from, &eventv1.Command{Kind: &eventv1.Command_CheckStanding{CheckStanding: &eventv1.CheckStanding{}}})
		})
	case *eventv1.QuarantineEnded:
		w.Quarantined = false
		w.trial = newTrial()
		v.publish(w)
	}
}

func (w *volunteer) allowedCredits() uint32 {
	if w.trial == nil {
		return w.Credits
	}
	return min(w.Credits, w.trial.left)
}

// publish describes a worker to the matcher.
func (v *volunteers) publish(w *volunteer) {
	if w.retiring {
		return
	}
	described := w.Worker
	described.Credits = w.allowedCredits()
	described.Draining = w.Quarantined
	v.host.match.Ready(described)
}

func (v *volunteers) updateCredits(w *volunteer) {
	v.host.match.Credits(w.Key, w.allowedCredits())
	v.watchTrial(w)
}

// countTrialResult charges a result to its worker's trial. One that will not be compared raises the limit.
func (v *volunteers) countTrialResult(t *volunteerTask) {
	switch trial := t.worker.trial; {
	case trial == nil:
		return
	case v.host.job(t.Job).Policy.Margin < 2:
		trial.left++
	case trial.left > 0:
		trial.left--
	}
	v.updateCredits(t.worker)
}

// watchTrial schedules the extension of a trial that has reached its limit.
func (v *volunteers) watchTrial(w *volunteer) {
	t := w.trial
	if t == nil || t.extending || len(w.tasks) < int(t.left) {
		return
	}
	t.extending = true
	v.host.schedule(trialPauseUs, func() {
		*t = trial{left: t.left + t.grant, grant: 2 * t.grant}
		v.updateCredits(w)
	})
}
