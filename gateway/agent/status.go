package agent

import (
	"maps"
	"slices"

	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/gateway/agent/sharing"
)

// These are the protocol's limits in characters, which an orchestrator may ignore.
const (
	maxShownName        = 80
	maxShownDescription = 400
)

// Status returns a snapshot of the agent's work.
func (a *Agent) Status() sharing.Status {
	welcome := a.welcome.Load()
	tt := a.tasks
	tt.mu.Lock()
	defer tt.mu.Unlock()
	status := sharing.Status{
		Server:         a.cfg.Server,
		Name:           phrase.Clip(welcome.GetOperatorName(), maxShownName),
		Description:    phrase.Clip(welcome.GetOperatorDescription(), maxShownDescription),
		Holds:          slices.Sorted(maps.Values(tt.pause.holds)),
		Running:        []sharing.Task{},
		Held:           len(tt.byToken),
		Recorded:       tt.stats.Recorded,
		Rejected:       tt.stats.Rejected,
		Failed:         tt.stats.Failed,
		Bytes:          a.blobs.traffic.Load(),
		Benchmarking:   a.benchmarks.Load() > 0,
		HandedBack:     tt.stats.HandedBack,
		OfferedRelease: phrase.Clip(welcome.GetOfferedRelease(), maxShownName),
	}
	a.health.describe(&status)
	if a.cfg.Payment != nil {
		status.Pay = a.cfg.Payment.Status()
	}
	if tt.session != nil {
		status.Connected = true
		status.Tier = tt.session.tier.Load()
	}
	for _, it := range tt.byToken {
		if it.running() {
			title := phrase.Clip(it.assign.GetTitle(), maxShownName)
			status.Running = append(status.Running, sharing.Task{Title: title, Started: it.runningSince()})
		}
	}
	slices.SortFunc(status.Running, func(a, b sharing.Task) int { return a.Started.Compare(b.Started) })
	return status
}
