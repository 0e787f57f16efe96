package admincmd

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/pflag"

	"github.com/shardy-network/orchestrator/actors/tenant"
	"github.com/shardy-network/orchestrator/cmd/internal/server"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/gateway/written"
	"github.com/shardy-network/orchestrator/projections/tenants"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// historySetup holds the flags of setup that keep a project's disk from filling.
type historySetup struct {
	flags                     *pflag.FlagSet
	retention, keep, backupTo string
	discard                   bool

	settings *eventv1.TenantSettings // with the retention period; nil unless the flag is given
}

func (h *historySetup) register(flags *pflag.FlagSet) {
	h.flags = flags
	flags.StringVar(&h.retention, "retention", "", "delete the content of work this `duration` after it has ended, such as 30d")
	flags.StringVar(&h.keep, "keep-history", "", "drop the events of deleted work when they are older than this `duration`, such as 7d")
	flags.StringVar(&h.backupTo, "backup-to", "", "directory or bucket for hourly backups, which keep the dropped events for audits")
	flags.BoolVar(&h.discard, "discard-history", false, "let --keep-history drop events that no backup has")
}

// addChanges checks the flags, and adds those that are settings of serve to the changes.
func (h *historySetup) addChanges(changes map[string]any) error {
	if h.flags.Changed("retention") {
		h.settings = new(eventv1.TenantSettings)
		i := slices.IndexFunc(tenants.Settings, func(s tenants.Setting) bool { return s.Flag == "retention" })
		if err := tenants.Settings[i].Parse(h.settings, h.retention); err != nil {
			return core.Usagef("--retention %.40q: %w", h.retention, err)
		}
	}
	if period, err := written.Period(h.keep); h.keep != "" && (err != nil || period < time.Second) {
		return core.Usagef("--keep-history %.40q: want a period such as 90d or 12h", h.keep)
	}
	for name, value := range map[string]any{"keep-history": h.keep, "backup-to": h.backupTo, "discard-history": h.discard} {
		if h.flags.Changed(name) {
			changes[name] = value
		}
	}
	return nil
}

// confirm asks before anything is set up that removes data for good.
func (h *historySetup) confirm(a *core.App, cfg *server.Config) error {
	if ms := h.settings.GetRetentionMs(); ms > 0 {
		if err := a.Confirm("%s, for every tenant without a period of its own", retentionText(ms)); err != nil {
			return err
		}
	}
	if cfg.DiscardHistory && (h.flags.Changed("keep-history") || h.flags.Changed("discard-history")) {
		return a.Confirm("permanently drop the events of deleted work after %s, so that nobody can audit its verdicts", cfg.KeepHistory)
	}
	return nil
}

// apply sets the retention period, if one is given.
func (h *historySetup) apply(ctx context.Context, api *core.Client) error {
	if h.settings == nil {
		return nil
	}
	_, err := api.ChangeTenant(ctx, &operatorv1.ChangeTenantRequest{Name: tenant.Defaults, Set: h.settings, Reason: "given to shardy setup"})
	if err != nil {
		return fmt.Errorf("cannot set the retention period: %w", err)
	}
	return nil
}

// describeHistory says what a configuration means for the disk and for audits.
func describeHistory(cfg *server.Config) string {
	const dropped = "the events of deleted and expired work are dropped after %s; saved checkpoints and proofs stay valid, "
	switch {
	case cfg.KeepHistory == "":
		return "all events are kept, so the disk fills over time; to prevent that, repeat this command with " +
			"--retention 30d --keep-history 7d and --backup-to or --discard-history"
	case cfg.DiscardHistory:
		return fmt.Sprintf(dropped+"but that work can no longer be audited", cfg.KeepHistory)
	default:
		return fmt.Sprintf(dropped+"and audits of that work need the backup", cfg.KeepHistory)
	}
}
