package orchestrator

import (
	"cmp"
	"context"
	"strings"

	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/projections/metrics"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// historyStatus returns nil unless events were dropped from the log, or the process is set to drop them.
func (o *Orchestrator) historyStatus(ctx context.Context) (*operatorv1.History, error) {
	base, err := logread.Horizon(ctx, o.storage.log)
	if err != nil || base == nil && o.cfg.History.Keep == 0 {
		return nil, err
	}
	keepMs := uint64(o.cfg.History.Keep.Milliseconds())
	if o.cluster != nil { // Another member may be the one that drops.
		keepMs = cmp.Or(keepMs, base.GetKeepMs())
	}
	return &operatorv1.History{
		BeforeUs:      base.GetBeforeUs(),
		KeepMs:        keepMs,
		DroppedEvents: base.GetDropped(),
		Backup:        base.GetBackup(),
		Discarded:     base != nil && base.Backup == "",
		Error:         o.history.lastFailure(),
	}, nil
}

// lastFailure returns the reason why the latest round has failed, or "".
func (h *history) lastFailure() string {
	if text := h.failure.Load(); text != nil {
		return strings.ToValidUTF8(*text, "?") // It can contain a path.
	}
	return ""
}

// historyMetrics omits the figures of the horizon if the log cannot be read.
func (o *Orchestrator) historyMetrics(ctx context.Context, logUnavailable bool) []metrics.Figure {
	failing := gauge("horizon_failing", "1 while this process's latest attempt to drop history has failed.",
		boolValue(o.history.lastFailure() != ""))
	if logUnavailable {
		return []metrics.Figure{failing}
	}
	h, err := o.historyStatus(ctx)
	if err != nil {
		return []metrics.Figure{failing}
	}
	return []metrics.Figure{
		failing,
		gauge("horizon_timestamp_seconds", "Time after which no event has been dropped from the log; 0 if none has.",
			float64(h.GetBeforeUs())/1e6),
		gauge("horizon_dropped_events", "Events that were ever dropped from the deployment's log.", float64(h.GetDroppedEvents())),
		gauge("horizon_keep_seconds", "Period for which all events are kept; 0 if they are kept for ever.", float64(h.GetKeepMs())/1e3),
		gauge("horizon_discarded", "1 if the latest drop did not require a backup of its events.", boolValue(h.GetDiscarded())),
	}
}
