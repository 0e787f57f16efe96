package orchestrator

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/shardy-network/orchestrator/projections/metrics"
)

// processMetrics returns the metrics of the process itself for a scrape of /metrics. It is never
// called before all components are built.
func (o *Orchestrator) processMetrics(ctx context.Context) []metrics.Figure {
	stats, err := o.host.Stats(ctx)
	if err != nil {
		return nil // the host is closing
	}
	gw := o.gateway.Stats()
	all := []metrics.Figure{
		gauge("slots_waiting", "Slots waiting for a worker.", float64(stats.Dispatch.WaitingSlots)),
		gauge("slots_in_flight", "Slots currently assigned to workers.", float64(stats.Dispatch.InFlight)),
		gauge("entities", "Jobs, slots, workers and pipelines in memory.", float64(stats.Entities)),
		gauge("deadlines", "Pending deadline timers.", float64(stats.Deadlines)),
		gauge("recovering", "Jobs and pipelines that were open at startup and have not been recovered yet.",
			float64(stats.Recovering)),
		gauge("sessions", "Open worker sessions.", float64(gw.Sessions)),
		gauge("log_away", "1 while the event log is unavailable.", boolValue(o.logUnavailable(stats))),
		counter("log_outages", "Times the event log became unavailable.", float64(stats.Outages)),
		counter("standstills",
			"Times this process was paused for more than a second, because it was stopped, suspended or overloaded.",
			float64(stats.Pauses)),
		counter("log_slow_commits", "Times the embedded event log waited longer than a second for its disk.",
			float64(o.storage.slowCommits())),
		counter("events_appended", "Events appended by this process.", float64(stats.Events)),
		counter("append_conflicts", "Appends that the log rejected because the stream had changed.",
			float64(stats.Conflicts)),
		counter("entity_failures", "Entities that failed and were restarted.", float64(stats.Panics)),
		counter("dispatch_failures", "Attempts to assign a slot to a worker that failed.", float64(stats.DispatchFailed)),
		counter("slots_abandoned", "Slots abandoned because no eligible worker was available.", float64(stats.Abandoned)),
		counter("ringers", "Settled jobs issued again as ringers to test workers.", float64(stats.Ringers)),
		counter("handshakes_refused", "Worker connections that were refused.", float64(gw.Refused)),
		counter("stale_messages", "Acknowledgements and results ignored because they arrived too late.", float64(gw.Stale)),
		gauge("transfer_memory_bytes", "Memory for the inputs and results that are on their way to or from workers.",
			float64(gw.PayloadMemory)),
		gauge("transfer_file_bytes", "Temporary files for the results that are arriving from workers.", float64(gw.PayloadFiles)),
		counter("uploads_dropped", "Results that workers must send again, because slower uploads yield when their space is full.",
			float64(gw.DroppedUploads)),
	}
	all = append(all, o.backups.lastSuccessMetric(ctx, o.storage.log, o.logUnavailable(stats)))
	all = append(all, o.backups.unfinishedMetric(ctx, o.storage.log, o.logUnavailable(stats)))
	if o.views.tree != nil {
		all = append(all, gauge("log_tree_stopped",
			"1 if the log's Merkle tree has stopped signing, because the log contradicts a signed checkpoint or cannot be compared with it, or the tree's directory is damaged.", boolValue(o.views.tree.Err() != nil)))
	}
	for _, t := range stats.Dispatch.Tiers {
		tier := strconv.Itoa(int(t.Tier))
		all = append(all,
			metrics.Figure{
				Name:  "workers_willing",
				Help:  "Connected workers that accept tasks.",
				Label: "tier",
				Of:    tier,
				Value: float64(t.Workers),
			},
			metrics.Figure{
				Name:  "workers_idle",
				Help:  "Connected workers that accept tasks and have free credits.",
				Label: "tier",
				Of:    tier,
				Value: float64(t.Idle),
			})
	}
	for _, code := range slices.Sorted(maps.Keys(gw.Closed)) {
		all = append(all, metrics.Figure{
			Name: "sessions_closed_total", Help: "Worker sessions closed, by the close code sent to the worker.", Counter: true,
			Label: "code", Of: strings.ToLower(code), Value: float64(gw.Closed[code]),
		})
	}
	// The stores come last, because one that hangs uses up the time of the scrape.
	return slices.Concat(all, o.cluster.metrics(stats), o.ledger.meshMetrics(), o.accessMetrics(), o.workMetrics(ctx),
		o.views.tenantMetrics(ctx), o.historyMetrics(ctx, o.logUnavailable(stats)), o.storeMetrics(stats))
}

func gauge(name, help string, v float64) metrics.Figure {
	return metrics.Figure{Name: name, Help: help, Value: v}
}

func counter(name, help string, v float64) metrics.Figure {
	return metrics.Figure{Name: name + "_total", Help: help, Counter: true, Value: v}
}

// boolValue converts b to a gauge value of 1 or 0.
func boolValue(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
