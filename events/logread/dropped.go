package logread

import (
	"fmt"
	"time"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// ExplainMissing returns the clause that completes the answer that a job, a pipeline or a worker does not exist. The log
// cannot tell a dropped stream from one that never existed, so the clause names no ID. It is empty if base is nil.
//
// The destination of a backup is private, and is included only if withBackup is set.
func ExplainMissing(base *eventv1.HistoryBase, withBackup bool) string {
	if base == nil {
		return ""
	}
	return "deleted work and departed workers from before " + horizonTime(base) + " were dropped from the log" +
		whereDropped(base, withBackup)
}

// DescribeHorizon is like ExplainMissing, but returns a summary for a status page.
func DescribeHorizon(base *eventv1.HistoryBase, withBackup bool) string {
	if base == nil {
		return ""
	}
	count := ""
	if base.Dropped > 0 {
		count = fmt.Sprint(base.Dropped, " ")
	}
	return count + "events from before " + horizonTime(base) + " were dropped" + whereDropped(base, withBackup)
}

// horizonTime returns the first whole second after all dropped events.
func horizonTime(base *eventv1.HistoryBase) string {
	return time.UnixMicro(base.BeforeUs).Add(time.Second).UTC().Format("2006-01-02 15:04:05 UTC")
}

// whereDropped speaks only of the latest drop, because the operator may have had another destination for earlier ones.
func whereDropped(base *eventv1.HistoryBase, withBackup bool) string {
	switch {
	case !withBackup:
		return ""
	case base.Backup == "":
		return ", and the latest of them were discarded"
	}
	return ", and the latest of them are in the backup at " + base.Backup
}
