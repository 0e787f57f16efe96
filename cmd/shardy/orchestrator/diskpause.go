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

const deletionFirst = "the orchestrator's disk is nearly full, so a running deletion comes first"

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

// pauseForDeletions gives deletions priority over tasks while a disk is nearly full, until ctx is done.
//
// A deletion works in sequence, and gets little CPU time from a saturated process. Work could therefore expire faster
// than it is deleted and dropped, until the disk is full and clients are refused. Waiting jobs only slow them down.
// Without a horizon, the disk fills up anyway.
func (o *Orchestrator) pauseForDeletions(ctx context.Context) {
	dropsHistory := o.cfg.History.Keep > 0
	for ctxtime.Sleep(ctx, 250*time.Millisecond) == nil {
		needsSpace := o.deleter.Working() && slices.ContainsFunc(o.storage.disk.Disks(), diskspace.Disk.NearlyFull)
		if needsSpace && !dropsHistory && o.cluster != nil { // Another member may have the flag.
			base, _ := logread.Horizon(ctx, o.storage.log) // Nothing can be dispatched either while the log fails.
			dropsHistory = base != nil
		}
		reason := ""
		if needsSpace && dropsHistory {
			reason = deletionFirst
		}
		o.setPause(&o.pauses.deleting, reason)
	}
}
