package orchestrator

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"slices"
	"strconv"

	"github.com/shardy-network/orchestrator/actors/host"
	"github.com/shardy-network/orchestrator/projections/dashboard"
	"github.com/shardy-network/orchestrator/projections/transparency"
)

// A Setting is a configuration value for display, with secrets already redacted, and its source.
type Setting struct{ Name, Value, Source string }

// dashboardStats returns the current statistics for the dashboard.
func (o *Orchestrator) dashboardStats(ctx context.Context) (dashboard.Figures, error) {
	stats, err := o.host.Stats(ctx)
	if err != nil {
		return dashboard.Figures{}, err
	}
	f := dashboard.Figures{
		WaitingSlots: stats.Dispatch.WaitingSlots, InFlight: stats.Dispatch.InFlight, Sessions: o.gateway.Stats().Sessions,
		Recovering: stats.Recovering, Draining: o.draining.Load(), Warnings: o.warnings(),
	}
	if text, warning := o.storage.diskNotice(); !warning {
		f.DiskForecast = text
	}
	for _, t := range stats.Dispatch.Tiers {
		f.Tiers = append(f.Tiers, dashboard.TierFigures{Tier: t.Tier, Connected: t.Workers, Idle: t.Idle})
	}
	return f, nil
}

// warnings returns the faults of this process that only an operator can remove.
func (o *Orchestrator) warnings() (all []string) {
	if text := o.certificateWarning(); text != "" {
		all = append(all, text)
	}
	if text, warning := o.storage.diskNotice(); warning {
		all = append(all, text)
	}
	if o.history.lastFailure() != "" { // Viewers see warnings too, and the cause can name the backup.
		all = append(all, "old history cannot be dropped; shardy status gives the cause")
	}
	if err := o.storage.archiveErr; err != nil {
		all = append(all, err.Error())
	}
	if o.views.tree == nil {
		return all
	}
	if err := o.views.tree.Err(); err != nil {
		all = append(all, "no checkpoints are signed: "+err.Error())
	}
	return all
}

// diagnostics returns the sections of the diagnostics page that describe this process's in-memory
// state.
func (o *Orchestrator) diagnostics(ctx context.Context) ([]dashboard.Section, error) {
	status, err := o.status(ctx)
	if err != nil {
		return nil, err
	}
	counters := dashboard.Section{Title: "Counters", Note: "Totals since the process started."}
	for _, c := range status.Counters {
		counters.Rows = append(counters.Rows, dashboard.SectionRow{Name: c.Name, Value: strconv.FormatUint(c.Value, 10)})
	}
	config := dashboard.Section{
		Title: "Configuration",
		Note:  "The effective settings and their sources. Secrets are redacted.",
	}
	for _, s := range o.cfg.Settings {
		config.Rows = append(config.Rows, dashboard.SectionRow{Name: s.Name, Value: s.Value, Origin: s.Source})
	}
	return []dashboard.Section{o.views.treeSection(), shardSection(o.host.Shards()), counters, config}, nil
}

// treeSection describes how much of the log is covered by signed checkpoints.
func (v *views) treeSection() dashboard.Section {
	s := dashboard.Section{
		Title: "Log tree",
		Note:  "Merkle tree over the event log. Fetch a checkpoint with GET /checkpoint and store it elsewhere.",
	}
	state := "signing"
	if err := v.tree.Err(); err != nil {
		state = err.Error()
	}
	s.Rows = append(s.Rows, dashboard.SectionRow{Name: "State", Value: state})
	if text := v.storage.restoredText(); text != "" {
		s.Rows = append(s.Rows, dashboard.SectionRow{Name: "Restored", Value: text})
	}
	if note, err := v.tree.Latest(); err == nil {
		if c, err := transparency.OpenCheckpoint(note, v.storage.key.Public().(ed25519.PublicKey)); err == nil {
			s.Rows = append(s.Rows, dashboard.SectionRow{Name: "Origin", Value: c.Origin},
				dashboard.SectionRow{Name: "Signed records", Value: strconv.FormatInt(c.Size, 10)},
				dashboard.SectionRow{Name: "Root", Value: c.Root.String()})
		}
	}
	return s
}

// shownShards is the maximum number of rows in the table of shards.
const shownShards = 32

// shardSection describes the busiest shards.
func shardSection(all []host.ShardStats) dashboard.Section {
	s := dashboard.Section{
		Title: "Shards",
		Note: "The busiest of " + strconv.Itoa(len(all)) +
			": entities in memory, requests waiting in their mailboxes, and pending deadlines.",
		Columns: []string{"Shard#", "Entities#", "Waiting#", "Fullest mailbox#", "Deadlines#"},
	}
	slices.SortStableFunc(all, func(a, b host.ShardStats) int {
		return cmp.Or(cmp.Compare(b.Waiting, a.Waiting), cmp.Compare(b.Entities, a.Entities), cmp.Compare(a.Shard, b.Shard))
	})
	for _, st := range all[:min(len(all), shownShards)] {
		row := []string{}
		for _, n := range []int{st.Shard, st.Entities, st.Waiting, st.Longest, st.Deadlines} {
			row = append(row, strconv.Itoa(n))
		}
		s.Table = append(s.Table, row)
	}
	return s
}
