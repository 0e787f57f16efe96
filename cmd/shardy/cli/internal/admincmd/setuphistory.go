package admincmd

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/pflag"

	"github.com/shardy-network/orchestrator/actors/tenant"
	"github.com/shardy-network/orchestrator/cmd/internal/server"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/events/blobs"
	"github.com/shardy-network/orchestrator/events/ctxtime"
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
	flags.StringVar(&h.keep, "keep-history", "", "drop the events of deleted work when they are older than this `duration`, such as 7d; 0 keeps them")
	flags.StringVar(&h.backupTo, "backup-to", "", "directory on another disk, or bucket, for hourly backups, which keep the dropped events for audits")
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
	if h.keep == "0" {
		h.keep = ""
	}
	if period, err := written.Period(h.keep); h.keep != "" && (err != nil || period < time.Second) {
		return core.Usagef("--keep-history %.40q: want a period such as 90d or 12h", h.keep)
	}
	for name, value := range map[string]any{"keep-history": h.keep, "backup-to": h.backupTo, "discard-history": h.discard} {
		if h.flags.Changed(name) {
			changes[name] = value
		}
	}
	// An earlier --discard-history must not outlast a command that asks to keep the events.
	if h.flags.Changed("keep-history") && (h.keep == "" || h.backupTo != "") {
		changes["discard-history"] = h.discard
	}
	return nil
}

// checkDestination refuses the directories in which a backup would succeed, but not last. The service has temporary
// directories of its own, which systemd removes when it stops.
func (h *historySetup) checkDestination(cfg *server.Config) error {
	dir := blobs.DirOf(h.backupTo)
	if dir == "" {
		return nil
	}
	if !filepath.IsAbs(dir) {
		return core.Usagef("--backup-to %.80q: want an absolute path or a bucket", h.backupTo)
	}
	for _, unfit := range []string{cfg.DataDir, "/tmp", "/var/tmp", "/dev/shm"} {
		if below, err := filepath.Rel(unfit, dir); err == nil && filepath.IsLocal(below) {
			return core.Usagef("--backup-to %.80q: want a lasting directory on another disk, outside %s", h.backupTo, unfit)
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

// tryBackup makes a backup if a destination is given. Only the service knows whether it can write there.
func (h *historySetup) tryBackup(ctx context.Context, a *core.App, api *core.Client) error {
	const limit, pollEvery = 30 * time.Second, 200 * time.Millisecond // A backup that runs this long can write.
	if h.backupTo == "" {
		return nil
	}
	began := time.Now()
	_, err := api.RequestBackup(ctx, &operatorv1.RequestBackupRequest{})
	for err == nil && time.Since(began) < limit {
		var list *operatorv1.ListBackupsResponse
		list, err = api.ListBackups(ctx, &operatorv1.ListBackupsRequest{})
		if list.GetError() != "" {
			return core.Exitf(core.ExitFailed, "the settings are saved, but backups to %s fail: %s. A directory must be below /archive, "+
				"/mnt or /srv, and belong to the service's user (install -d -o shardy -g shardy DIR). Then repeat this command",
				list.Destination, list.Error)
		}
		isNew := func(b *eventv1.BackupCompleted) bool {
			return b.Destination == list.Destination && b.AtUs >= began.UnixMicro()
		}
		if slices.ContainsFunc(list.GetBackups(), isNew) {
			a.Logf("made a backup in %s", list.Destination)
			return nil
		}
		err = cmp.Or(err, ctxtime.Sleep(ctx, pollEvery))
	}
	if err != nil {
		return fmt.Errorf("the settings are saved, but the backups cannot be checked: %w", err)
	}
	a.Logf("the backup is still running; see \"shardy backup list\"")
	return nil
}

// reportHistory says what the settings mean for the disk and for audits.
func reportHistory(ctx context.Context, a *core.App, api *core.Client, cfg *server.Config) {
	// Without a valid token, the period stays unknown. setUp has reported that.
	if defaults, err := api.GetTenant(ctx, &operatorv1.GetTenantRequest{Name: tenant.Defaults}); err == nil {
		if ms := defaults.GetTenant().GetSettings().GetRetentionMs(); ms > 0 {
			a.Logf("the orchestrator will %s", retentionText(ms))
		} else if cfg.KeepHistory != "" {
			a.Logf("without a retention period, work that nobody deletes still fills the disk; see --retention")
		}
	}
	a.Logf("%s", describeHistory(cfg))
}

func describeHistory(cfg *server.Config) string {
	const dropped = "the events of deleted and expired work are dropped after %s; saved checkpoints and proofs stay valid, "
	switch {
	case cfg.KeepHistory == "":
		return "all events are kept, so the disk fills over time; to prevent that, repeat this command with " +
			"--retention 30d --keep-history 7d and --backup-to or --discard-history"
	case cfg.DiscardHistory && cfg.BackupTo != "":
		return fmt.Sprintf(dropped+"but drops do not wait for a backup unless you give --discard-history=false", cfg.KeepHistory)
	case cfg.DiscardHistory:
		return fmt.Sprintf(dropped+"but that work can no longer be audited", cfg.KeepHistory)
	default:
		return fmt.Sprintf(dropped+"and audits of that work need the backup, which grows and belongs on another disk", cfg.KeepHistory)
	}
}
