package core

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/events/phrase"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// horizonOf returns the horizon in a status, or nil, and whether the status says where the dropped events are.
func horizonOf(h *operatorv1.History) (base *eventv1.HistoryBase, withBackup bool) {
	if h.GetBeforeUs() == 0 {
		return nil, false
	}
	return &eventv1.HistoryBase{BeforeUs: h.BeforeUs, Dropped: h.DroppedEvents, Backup: h.Backup}, h.Backup != "" || h.Discarded
}

// FormatHistory describes the log's horizon. It returns "" if h is nil.
func FormatHistory(h *operatorv1.History) string {
	if h == nil {
		return ""
	}
	if h.KeepMs == 0 {
		return "no longer dropped, because --keep-history is not set; " + logread.DescribeHorizon(horizonOf(h))
	}
	keep := time.Duration(h.KeepMs) * time.Millisecond
	return "kept for at least " + phrase.Period(keep) + "; " + cmp.Or(logread.DescribeHorizon(horizonOf(h)), "nothing was dropped yet")
}

// completeDroppable is CompleteID for the objects that may be dropped from the log. If none matches, it says so as the
// orchestrator does for a full ID.
func (c *Client) completeDroppable(ctx context.Context, kind, text string, isComplete func(string) bool, list IDLister) (string, error) {
	id, err := CompleteID(kind, text, isComplete, list)
	if err == nil || ExitCode(err) != ExitNotFound {
		return id, err
	}
	status, _ := c.GetStatus(ctx, &operatorv1.GetStatusRequest{}) // If this call fails, the error is still true.
	if note := logread.ExplainMissing(horizonOf(status.GetHistory())); note != "" {
		err = fmt.Errorf("%w; %s", err, note)
	}
	return "", err
}
