package orchestrator

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/events/diskspace"
	"github.com/shardy-network/orchestrator/events/logread"
)

const (
	deletionFirst   = "the orchestrator's disk is nearly full, so a running deletion comes first"
	deletionOverdue = "the deletion of expired content is overdue, so it gets half of the orchestrator's time"
)

// diskPauses has the reasons for which the disks hold back the dispatch of tasks. Each is empty if it does not apply.
type diskPauses struct {
	mu       sync.Mutex // guards the fields below, and orders the calls of Host.PauseDispatch
	full     string
	deleting string
}

// setPause sets one of the reasons in o.pauses.
func (o *Orchestrator) setPause(which *string, reason string) {
	p := &o.pauses
	p.mu.Lock()
	defer p.mu.Unlock()
	if *which != reason {
		*which = reason
		o.host.PauseDispatch(cmp.Or(p.full, p.deleting))
	}
}

// pauseIfFull keeps workers from computing outputs that cannot be stored.
func (o *Orchestrator) pauseIfFull(full error) {
	reason := ""
	if full != nil {
		reason = full.Error()
	}
	o.setPause(&o.pauses.full, reason)
}

// pauseForDeletions gives deletions priority over tasks where they would otherwise fall behind, until ctx is done.
//
// A deletion works in sequence, and gets little CPU time from a saturated process. Work could therefore expire faster
// than it is deleted, so that content outlives its retention period and the disk fills up. While a deletion is overdue,
// tasks are handed out only in every second interval. That costs a process with time to spare nothing but latency, even
// if the deletion is stuck.
//
// On a nearly full disk, no tasks are handed out during a deletion: waiting jobs slow clients down, but a full disk
// refuses them. Without a horizon, the disk fills up anyway.
func (o *Orchestrator) pauseForDeletions(ctx context.Context) {
	const interval = 250 * time.Millisecond
	dropsHistory := o.cfg.History.Keep > 0
	for reason := ""; ctxtime.Sleep(ctx, interval) == nil; {
		needsSpace := o.deleter.Working() && slices.ContainsFunc(o.storage.disk.Disks(), diskspace.Disk.NearlyFull)
		if needsSpace && !dropsHistory && o.cluster != nil { // Another member may have the flag.
			base, _ := logread.Horizon(ctx, o.storage.log) // Nothing can be dispatched either while the log fails.
			dropsHistory = base != nil
		}
		switch {
		case needsSpace && dropsHistory:
			reason = deletionFirst
		case reason == "" && o.deleter.Overdue():
			reason = deletionOverdue
		default:
			reason = ""
		}
		o.setPause(&o.pauses.deleting, reason)
	}
}
