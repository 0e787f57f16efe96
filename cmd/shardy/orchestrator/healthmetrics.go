package orchestrator

import (
	"context"
	"errors"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/host"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blobs"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/projections/metrics"
)

// workMetrics returns the metrics of the deployment's unfinished work. A value that cannot be read now is left out.
func (o *Orchestrator) workMetrics(ctx context.Context) []metrics.Figure {
	counts := o.views.open.Counts()
	all := []metrics.Figure{
		gauge("jobs_open", "Jobs of the whole deployment that have not ended.", float64(counts.OpenJobs)),
		gauge("pipelines_open", "Pipelines of the whole deployment that have not ended.", float64(counts.OpenPipelines)),
		gauge("deletion_running", "1 while a deletion has been requested and has not finished.",
			boolValue(o.deleter.Running())),
	}
	if age, ok := o.views.oldestJobAge(ctx); ok {
		all = append(all, gauge("oldest_job_age_seconds",
			"Time since the oldest open job was submitted or requeued; 0 if no job is open.", age.Seconds()))
	}
	if o.cfg.lean() {
		return all
	}
	if letters, err := o.views.openDeadLetters(ctx); err == nil {
		all = append(all, gauge("dead_letters_open",
			"Dead letters that were neither requeued nor discarded. Lean members omit it.", float64(letters)))
	}
	return all
}

func (v *views) oldestJobAge(ctx context.Context) (age time.Duration, ok bool) {
	id, opened := v.open.Oldest()
	if id == "" {
		return 0, true
	}
	stream := logread.Required(v.storage.history(), actors.JobAddress(id).Stream())
	for r, err := range stream.Records(ctx, events.Span{}) {
		if err == nil && r.Pos == opened {
			return max(time.Since(r.Time), 0), true
		}
	}
	return 0, false
}

func (v *views) openDeadLetters(ctx context.Context) (letters int64, err error) {
	totals, err := v.model.Totals(ctx)
	for _, n := range totals.DeadLetters {
		letters += n
	}
	return letters, err
}

// metrics returns this process's view of its cluster, or nil if p is nil.
func (p *clusterNode) metrics(stats host.Stats) []metrics.Figure {
	if p == nil {
		return nil
	}
	list, _ := p.member.List()
	suspected, owned := 0, 0
	for _, m := range list.Members {
		if m.Doubted {
			suspected++
		}
	}
	for _, s := range p.host.Shards() {
		if s.Mine {
			owned++
		}
	}
	p.mu.Lock()
	takeovers, handovers := p.takeovers, p.handovers
	p.mu.Unlock()
	return []metrics.Figure{
		gauge("cluster_members", "Members of the cluster, as this process knows them.", float64(len(list.Members))),
		gauge("cluster_members_suspected", "Members that have missed their heartbeats and are about to be removed.",
			float64(suspected)),
		gauge("cluster_shards", "Shards of the cluster.", host.DefaultShards),
		gauge("cluster_shards_owned", "Shards that this process owns.", float64(owned)),
		gauge("cluster_rules_version", "Version of the rules in force, which is the lowest among the members.",
			float64(p.host.Rules())),
		counter("cluster_shard_takeovers", "Shards that moved because their owner had failed.", float64(takeovers)),
		counter("cluster_shard_handovers", "Shards that moved because a member joined or left.", float64(handovers)),
		counter("cluster_late_writes_refused",
			"Appends of this process that the log refused because the shard had a new owner.", float64(stats.Fenced)),
	}
}

// storeMetrics returns the metrics of the disks and the blob store, and the readiness that depends on them.
func (o *Orchestrator) storeMetrics(stats host.Stats) []metrics.Figure {
	all := o.storage.diskMetrics()
	check := o.storage.monitor.Err()
	failures := o.storage.blobs.Failures()
	all = append(all,
		gauge("ready", "1 while /readyz succeeds.", boolValue(check == nil && o.hostReady(stats) == nil && o.domainReady() == nil)),
		gauge("blob_store_unavailable", "1 while the blob store cannot be used.",
			boolValue(errors.Is(check, blobs.ErrUnavailable))))
	if remote, ok := o.storage.log.(interface{ Received() uint64 }); ok {
		all = append(all, counter("log_events_received", "Events that this process has received by following a remote log.",
			float64(remote.Received())))
	}
	for kind, n := range map[string]uint64{"read": failures.Reads, "write": failures.Writes, "corrupt": failures.Corrupt} {
		all = append(all, metrics.Figure{
			Name:    "blob_errors_total",
			Help:    "Reads and writes of the blob store that failed, and blobs that did not match their hash.",
			Counter: true,
			Label:   "kind",
			Of:      kind,
			Value:   float64(n),
		})
	}
	return all
}
