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
	deletionOverdue = "the deletion of expired content is overdue, so tasks are handed out only at intervals"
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
// tasks are handed out only in every second interval, then in every fourth, and finally in every eighth. Even if the
// deletion is stuck, a process with time to spare thus only delays its tasks by up to two seconds.
//
// On a nearly full disk, no tasks are handed out during a deletion: waiting jobs slow clients down, but a full disk
// refuses them. Without a horizon, the disk fills up anyway.
func (o *Orchestrator) pauseForDeletions(ctx context.Context) {
	const interval, maxHalvings = 250 * time.Millisecond, 3
	dropsHistory := o.cfg.History.Keep > 0
	for tick := 0; ctxtime.Sleep(ctx, interval) == nil; tick++ {
		needsSpace := o.deleter.Working() && slices.ContainsFunc(o.storage.disk.Disks(), diskspace.Disk.NearlyFull)
		if needsSpace && !dropsHistory && o.cluster != nil { // Another member may have the flag.
			base, _ := logread.Horizon(ctx, o.storage.log) // Nothing can be dispatched either while the log fails.
			dropsHistory = base != nil
		}
		reason := ""
		switch {
		case needsSpace && dropsHistory:
			reason = deletionFirst
		case tick%(1<<min(o.deleter.Overdue(), maxHalvings)) != 0:
			reason = deletionOverdue
		}
		o.setPause(&o.pauses.deleting, reason)
	}
}
