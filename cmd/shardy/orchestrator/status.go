package orchestrator

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/actors/host"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/gateway/operator"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// ErrRecovering reports that jobs and pipelines that were open at startup are still being
// recovered.
var ErrRecovering = errors.New("open jobs and pipelines are still being recovered")

// ErrOutside reports that the process is doing no work for its cluster, because it has left or has
// been cut off.
var ErrOutside = errors.New("this process is not currently a member of its cluster")

// status returns the part of the API's status response that comes from this process's state.
func (o *Orchestrator) status(ctx context.Context) (*operatorv1.GetStatusResponse, error) {
	head, err := o.storage.log.Head(ctx)
	if err != nil {
		return nil, err
	}
	stats, err := o.host.Stats(ctx)
	if err != nil {
		return nil, err
	}
	counts := o.views.open.Counts()
	gw := o.gateway.Stats()
	if o.cfg.lean() {
		return nil, operator.ErrNoFullNode
	}
	letters, err := o.views.openDeadLetters(ctx)
	if err != nil {
		return nil, err
	}
	res := &operatorv1.GetStatusResponse{
		Version: o.cfg.Version, Node: o.cfg.Node, ServerKey: o.storage.key.Public().(ed25519.PublicKey), Head: uint64(head),
		OpenJobs: uint64(counts.OpenJobs), DeadLetters: uint64(letters),
		WaitingSlots: uint64(stats.Dispatch.WaitingSlots), InFlight: uint64(stats.Dispatch.InFlight),
		StartedUs: o.started.UnixMicro(), Recovering: stats.Recovering > 0, Draining: o.draining.Load(),
		LagSeconds: o.views.lag(o.views.open.Name(), o.views.model.Name()).Seconds(), Restored: o.storage.restoredText(),
	}
	if at := o.views.open.Position(); head > at {
		res.Lag = uint64(head - at)
	}
	if err := o.storage.disk.Err(); err != nil {
		res.DiskFull = err.Error()
	}
	if f, ok := o.storage.diskForecast(); ok {
		res.DiskForecast = f.String()
		if !math.IsInf(f.Days, 1) {
			res.DaysUntilDiskFull = &f.Days
		}
	}
	res.History, err = o.historyStatus(ctx)
	if err != nil {
		return nil, err
	}
	res.CertificateWarning = o.certificateWarning()
	if o.views.tree != nil {
		if err := o.views.tree.Err(); err != nil {
			res.CheckpointError = strings.ToValidUTF8(err.Error(), "?") // It can contain a path.
		}
	}
	if d := stats.Dispatch; d.TaskTarget > 0 {
		res.TaskTarget = &operatorv1.TaskTarget{Seconds: uint32(d.TaskTarget / time.Second), Fuel: d.TaskTargetFuel}
	}
	if o.cluster == nil {
		res.VoteMemoryBytes = stats.Dispatch.VoteMemoryBytes
	}
	for _, t := range stats.Dispatch.Tiers {
		x := &operatorv1.TierCount{Tier: t.Tier, Connected: uint32(t.Workers), Idle: uint32(t.Idle)}
		if o.cluster == nil {
			x.MaxMemoryBytes = t.MemoryBytes
			x.MaxInputBytes = t.ChunkBytes
		}
		res.Workers = append(res.Workers, x)
	}
	res.Counters = []*operatorv1.Counter{
		{Name: "entities", Value: uint64(stats.Entities)},
		{Name: "deadlines", Value: uint64(stats.Deadlines)},
		{Name: "events_appended", Value: uint64(stats.Events)},
		{Name: "log_slow_commits", Value: o.storage.slowCommits()},
		{Name: "late_writes_refused", Value: uint64(stats.Fenced)},
		{Name: "conflicts", Value: uint64(stats.Conflicts)},
		{Name: "entity_failures", Value: uint64(stats.Panics)},
		{Name: "dispatch_failures", Value: uint64(stats.DispatchFailed)},
		{Name: "slots_abandoned", Value: uint64(stats.Abandoned)},
		{Name: "ringers_issued", Value: uint64(stats.Ringers)},
		{Name: "ringers_skipped", Value: uint64(stats.RingersSkipped)},
		{Name: "sessions", Value: uint64(gw.Sessions)},
		{Name: "handshakes_refused", Value: gw.Refused},
		{Name: "tasks_delivered", Value: gw.Delivered},
		{Name: "tasks_stripped", Value: gw.Stripped},
		{Name: "results_recorded", Value: gw.Recorded},
		{Name: "results_rejected", Value: gw.Rejected},
		{Name: "stale_messages", Value: gw.Stale},
		{Name: "sessions_replaced", Value: gw.Replaced},
		{Name: "workers_tested", Value: gw.Tested},
	}
	for _, code := range slices.Sorted(maps.Keys(gw.Closed)) {
		res.Counters = append(res.Counters, &operatorv1.Counter{
			Name:  "closed_" + strings.ToLower(code),
			Value: gw.Closed[code],
		})
	}
	return res, nil
}

// lag returns the largest lag of the named projections.
func (v *views) lag(names ...string) (lag time.Duration) {
	for _, s := range v.runner.Status() {
		if slices.Contains(names, s.Name) {
			lag = max(lag, s.Lag)
		}
	}
	return lag
}

// logUnavailable reports whether the event log is unreachable. The actor host notices an outage
// only when one of its calls fails, which may take long or never happen in an idle process.
// o.member is therefore consulted too, because it probes a remote log continuously.
func (o *Orchestrator) logUnavailable(stats host.Stats) bool {
	return stats.LogAway || o.member != nil && o.member.LogUnavailable() > 0
}

// ready returns nil if the process can serve requests, and the reason otherwise.
func (o *Orchestrator) ready(ctx context.Context) error {
	if err := o.storage.monitor.Err(); err != nil {
		return err
	}
	stats, err := o.host.Stats(ctx)
	if err != nil {
		return err
	}
	return o.hostReady(stats)
}

// readyForClients is like ready, but also requires that clients can connect. Backups continue without that.
func (o *Orchestrator) readyForClients(ctx context.Context) error {
	if err := o.ready(ctx); err != nil {
		return err
	}
	return o.domainReady()
}

// hostReady is the part of ready that concerns the actor host, and the disk space that it needs.
func (o *Orchestrator) hostReady(stats host.Stats) error {
	switch {
	case o.logUnavailable(stats):
		return fmt.Errorf("%w: cannot reach the event log", events.ErrUnavailable)
	case stats.Recovering > 0 || stats.Taking:
		return ErrRecovering
	case o.cluster != nil && (o.draining.Load() || !o.member.Has()):
		return ErrOutside
	}
	return o.storage.disk.Err()
}
