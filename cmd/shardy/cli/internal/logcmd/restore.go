package logcmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/user"
	"strings"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/internal/storage"
	"github.com/shardy-network/orchestrator/cmd/internal/storage/backup"
	"github.com/shardy-network/orchestrator/cmd/internal/storage/logcopy"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/events/phrase"
)

type restoreFlags struct {
	to                     Flags
	number                 int64
	passphraseFile, reason string
	checkpoints            []string
	skipDamaged            bool
}

// maxReason is the length limit of a restore's reason, in bytes.
const maxReason = 1024

// RestoreCommand returns "shardy restore".
func RestoreCommand(a *core.App) *cobra.Command {
	var f restoreFlags
	c := &cobra.Command{
		Use: "restore SOURCE", Short: "Restore a deployment from the destination of shardy backup", Args: cobra.ExactArgs(1),
		Long: "Fill an empty data directory, log and blob store from a backup. Afterwards, start the orchestrator with the same\n" +
			"locations. After an interruption, run the same command again to continue.\n\n" +
			"The restore is recorded in the log, and gives the checkpoints a new origin, so that they cannot conflict with those that\n" +
			"were published after the backup.",
		Example: "  shardy restore /mnt/backups/shardy --data-dir /var/lib/shardy --passphrase-file passphrase\n" +
			"  shardy restore /mnt/backups/shardy --data-dir /var/lib/shardy --log 'esdb://127.0.0.1:2113?tls=false' --blobs /mnt/blobs",
		RunE: a.RunE(func(ctx context.Context, args []string) error {
			switch {
			case f.to.Dir == "":
				return core.Usagef("--data-dir must name a directory")
			case f.number < 0:
				return core.Usagef("--backup %d: want a number that `shardy backup list` shows", f.number)
			case len(f.reason) > maxReason:
				return core.Usagef("--reason has %d bytes, limit %d", len(f.reason), maxReason)
			}
			res, err := restore(ctx, a, args[0], f)
			if err != nil {
				return backupError(err)
			}
			return printRestored(a, res)
		}),
	}
	DataDirFlag(c, &f.to.Dir)
	storeFlags(c, &f.to)
	passphraseFlag(c, &f.passphraseFile, "file with the passphrase of the backup's keys")
	c.Flags().StringArrayVar(&f.checkpoints, "checkpoint", nil, "saved checkpoint, or the old data directory or blob store, which shows how many events were lost (may be repeated)")
	c.Flags().StringVar(&f.reason, "reason", "", "reason to record in the event log")
	c.Flags().Int64Var(&f.number, "backup", 0, "number of the backup to restore, as shardy backup list shows it (default: the latest)")
	c.Flags().BoolVar(&f.skipDamaged, "skip-damaged", false, "continue without the content of damaged packs")
	return c
}

// localUser names the user of a command that works without the API.
func localUser() string {
	name := "unknown"
	if u, err := user.Current(); err == nil {
		name = u.Username
	}
	if host, err := os.Hostname(); err == nil {
		name += "@" + host
	}
	return strings.ToValidUTF8(name, "?")
}

func restore(ctx context.Context, a *core.App, source string, f restoreFlags) (res backup.Restored, err error) {
	cfg := backup.RestoreConfig{
		Source: source, Number: f.number, SkipDamaged: f.skipDamaged, By: localUser(), Reason: strings.ToValidUTF8(f.reason, "?"),
		Copy: logcopy.Config{
			Dir: f.to.Dir, Bucket: f.to.Blobs, OutageTimeout: copyOutageTimeout, Progress: (&copyProgress{a: a}).report,
			Unavailable: func(err error) { a.Logf("retrying for up to %s: %v", copyOutageTimeout, err) },
		},
	}
	if cfg.Passphrase, err = backup.ReadPassphrase(f.passphraseFile); err != nil {
		return res, err
	}
	for _, at := range f.checkpoints {
		signed, err := backup.ReadCheckpoint(ctx, at)
		if err != nil {
			return res, fmt.Errorf("--checkpoint: %w", err)
		}
		cfg.Checkpoints = append(cfg.Checkpoints, signed)
	}
	if f.to.URI != "" {
		log, openErr := OpenRemote(ctx, f.to.URI, storage.NewGuard())
		if openErr != nil {
			return res, openErr
		}
		defer func() { err = errors.Join(err, log.Close()) }()
		cfg.Copy.Target = logcopy.Side{Log: log, Name: remoteName(f.to.URI), Remote: true}
	}
	return backup.Restore(ctx, cfg)
}

func printRestored(a *core.App, res backup.Restored) error {
	if res.ChainDamage != "" {
		a.LogLine("warning: the backup's copy of the ledger's chain is damaged: " + res.ChainDamage +
			". The orchestrator fetches missing blocks from its peers, and does not vote without them. If none has them, " +
			"put that file back and restore into a new target")
	}
	if a.JSON {
		return a.PrintJSON(res)
	}
	next, skipped := "start the orchestrator with this data directory, log and blob store", ""
	if res.ClusterFile != "" {
		next = "give each member a copy of " + res.ClusterFile + " as --cluster, and each other member an empty data directory"
	}
	if res.Chain != "" {
		next += "; for the ledger, add --mesh, and name its other orchestrators with --mesh-bootstrap"
	} else if res.ChainDamage != "" {
		next += "; for the ledger, add --mesh and --mesh-genesis, and name its other orchestrators with --mesh-bootstrap"
	}
	if os.Geteuid() == 0 {
		next += "; if the orchestrator's user does not own the data directory, run chown -R first"
	}
	if res.SkippedPacks > 0 {
		skipped = phrase.Count(res.SkippedPacks, "damaged pack") + "; `shardy audit replay` names the content that is missing"
	}
	return a.PrintFields("deployment", res.Deployment, "backup", res.Number, "restored", res.Restore.String(), "origin", res.Origin,
		"ledger", chainText(res.Chain, res.ChainHeight), "ledger damage", res.ChainDamage,
		"missing", missingText(res.Missing), "skipped", skipped, "next", next)
}
