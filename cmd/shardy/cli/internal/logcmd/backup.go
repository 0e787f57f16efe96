package logcmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/internal/storage/backup"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/events/blobs"
	"github.com/shardy-network/orchestrator/events/phrase"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// BackupCommand returns "shardy backup".
func BackupCommand(a *core.App) *cobra.Command {
	var passphraseFile string
	var cfg backup.Config
	c := &cobra.Command{
		Use: "backup DEST", Short: "Back up a running deployment to a directory or a bucket", Args: cobra.ExactArgs(1),
		Long: "Copy the events, the content, the secret keys and the ledger's chain of a running orchestrator or cluster to DEST, which\n" +
			"is a directory or the URL of a bucket, as for serve --blob-url. This needs an admin's token. A run copies only what DEST\n" +
			"lacks, and removes deleted content from it.\n\nAfter an interruption, the previous backup stays valid and the next run continues.\n\n" +
			"A run checks the files that it builds on, and repairs those that are missing or damaged. It fails if it cannot.",
		Example: "  shardy backup /mnt/backups/shardy --passphrase-file passphrase\n  shardy backup 's3://backups?region=eu-west-1&prefix=shardy/'",
		RunE: a.RunE(func(ctx context.Context, args []string) error {
			if _, err := os.Stat(args[0]); err != nil && !strings.ContainsAny(args[0], `/\`) {
				return core.Usagef("%q is neither a subcommand (list, verify, now) nor an existing directory; write ./%s to create that directory", args[0], args[0])
			}
			if cfg.ChangePassphrase && passphraseFile == "" {
				return core.Usagef("--change-passphrase needs --passphrase-file with the new passphrase")
			}
			cfg.Destination = args[0]
			res, err := runBackup(ctx, a, cfg, passphraseFile)
			if err != nil {
				return backupError(err)
			}
			return printBackup(a, res)
		}),
	}
	passphraseFlag(c, &passphraseFile, "file with a passphrase that encrypts the keys in the backup")
	c.Flags().BoolVar(&cfg.ChangePassphrase, "change-passphrase", false,
		"make --passphrase-file the passphrase of all backups in DEST, although they have had another one")
	c.Flags().BoolVar(&cfg.ReadAll, "read-all", false,
		"read every file of the earlier backups, not only those that have changed and a part of the others")
	c.AddCommand(backupList(a), backupVerify(a), backupNow(a))
	return c
}

func passphraseFlag(c *cobra.Command, to *string, usage string) {
	c.Flags().StringVar(to, "passphrase-file", "", usage)
}

// backupError attaches an exit code to the errors of a backup or a restore.
func backupError(err error) error {
	switch {
	case errors.Is(err, backup.ErrRefused):
		return core.Exitf(core.ExitRefused, "%w", err)
	case errors.Is(err, backup.ErrNoBackup):
		return core.Exitf(core.ExitNotFound, "%w", err)
	case errors.Is(err, blobs.ErrConfig):
		return core.Usage(err)
	case connect.CodeOf(err) == connect.CodeUnimplemented:
		return core.Exitf(core.ExitRefused, "the orchestrator's release has no backups while it runs; upgrade it, or stop it and use `shardy log backup`: %w", err)
	}
	return copyError(err)
}

func runBackup(ctx context.Context, a *core.App, cfg backup.Config, passphraseFile string) (backup.Result, error) {
	passphrase, err := backup.ReadPassphrase(passphraseFile)
	if err != nil {
		return backup.Result{}, err
	}
	api, err := a.Dial()
	if err != nil {
		return backup.Result{}, err
	}
	printed := time.Now()
	report := func(format string, args ...any) {
		if time.Since(printed) >= progressInterval {
			a.Logf(format, args...)
			printed = time.Now()
		}
	}
	cfg.Source = api
	cfg.Chain = api
	cfg.Passphrase = passphrase
	cfg.Checking = func(done, total int) { report("checked %d of %d files of earlier backups", done, total) }
	cfg.Progress = func(events int64) { report("copied the log up to event %d", events) }
	return backup.Run(ctx, cfg)
}

// missingText describes blobs that a backup lacks. It is empty if there are none.
func missingText(n int64) string {
	if n == 0 {
		return ""
	}
	return phrase.Count(n, "blob") + " that the blob store has lost"
}

// droppedText describes the events that a backup lacks. It is empty if there are none.
func droppedText(n int64) string {
	if n == 0 {
		return ""
	}
	return phrase.Count(n, "event") + " that the log had dropped; the backup has only their hashes"
}

// chainText describes a ledger's chain. It is empty if there is none.
func chainText(id string, height uint64) string {
	if id == "" {
		return ""
	}
	return fmt.Sprintf("%s, up to block %d", id, height)
}

func printBackup(a *core.App, res backup.Result) (err error) {
	keys, removed := "not encrypted; whoever can read the backup can impersonate the orchestrator", ""
	if res.Encrypted {
		keys = "encrypted"
	}
	if res.Removed > 0 {
		removed = phrase.Count(res.Removed, "deleted blob")
	}
	if res.Repaired > 0 {
		a.LogLine("warning: repaired " + phrase.Count(res.Repaired, "missing or damaged file") +
			"; make sure that nothing expires or changes the destination's files")
	}
	if res.ChainDamage != "" {
		a.LogLine("warning: the destination's copy of the ledger's chain is damaged, and could not be repaired: " +
			res.ChainDamage + ". Put that file back. Unless a new copy has replaced this one, a backup repairs it too " +
			"once the orchestrator has the blocks")
	}
	if res.StartedOver {
		a.LogLine("warning: the orchestrator has dropped events before they were copied, so this backup has copied the remaining " +
			"log again. Make backups more often than the period of --keep-history")
	}
	if res.KeysReplaced {
		a.LogLine("warning: the destination's keys had another passphrase or were damaged, and were replaced. All its " +
			"backups now need this passphrase")
	}
	if a.JSON {
		err = a.PrintJSON(res)
	} else {
		err = a.PrintFields("backup", res.Number, "events", fmt.Sprintf("%d, of which %d are new", res.Events, res.NewEvents),
			"dropped", droppedText(res.Dropped),
			"ledger", chainText(res.Chain, res.ChainHeight),
			"written", core.FormatBytes(uint64(res.Bytes)), "removed", removed, "missing", missingText(res.Missing), "keys", keys)
	}
	if err == nil && res.ChainError != "" {
		return core.Exitf(core.ExitFailed, "the backup can be restored, but lacks the ledger's new blocks: %s", res.ChainError)
	}
	if err == nil && res.ChainNewlyDamaged && res.NewlyMissing == 0 {
		return core.Exitf(core.ExitFailed, "the backup can be restored, but lacks a part of the ledger's chain")
	}
	if err != nil || res.Missing == 0 {
		return err
	}
	text := fmt.Sprintf("the backup can be restored, but lacks %s, such as %s. Put the content back, or delete the work that refers to it",
		missingText(res.Missing), res.MissingHashes[0])
	if res.NewlyMissing > 0 {
		return core.Exitf(core.ExitFailed, "%s", text)
	}
	a.LogLine("warning: " + text)
	return nil
}

func backupList(a *core.App) *cobra.Command {
	return &cobra.Command{
		Use: "list [DEST]", Short: "List the backups in a destination, or those that the orchestrator has recorded", Args: cobra.MaximumNArgs(1),
		Example: "  shardy backup list\n  shardy backup list /mnt/backups/shardy",
		RunE: a.RunE(func(ctx context.Context, args []string) error {
			if len(args) == 0 {
				return backupError(listRecorded(ctx, a))
			}
			all, err := backup.List(ctx, args[0])
			if err != nil && len(all) == 0 {
				return backupError(err)
			}
			if a.JSON {
				return errors.Join(err, a.PrintJSON(map[string]any{"backups": append([]backup.Summary{}, all...)}))
			}
			return errors.Join(err, a.PrintTable("BACKUP TIME EVENTS NEW WRITTEN MISSING", func(row func(...any)) {
				for _, b := range all {
					row(b.Number, core.FormatTime(b.Time.UnixMicro()), b.Events, b.NewEvents, core.FormatBytes(uint64(b.Bytes)), b.Missing)
				}
			}))
		}),
	}
}

func listRecorded(ctx context.Context, a *core.App) error {
	api, err := a.Dial()
	if err != nil {
		return err
	}
	res, err := api.ListBackups(ctx, &operatorv1.ListBackupsRequest{})
	if err != nil {
		return err
	}
	if a.JSON {
		return a.PrintMessage(res)
	}
	if res.Error != "" {
		a.LogLine("warning: the last backup to " + res.Destination + " has failed: " + res.Error)
	}
	return a.PrintTable("BACKUP TIME EVENTS WRITTEN MISSING BY DESTINATION", func(row func(...any)) {
		for _, b := range res.Backups {
			row(b.Number, core.FormatTime(b.AtUs), b.Events, core.FormatBytes(b.Bytes), b.Missing, b.By, b.Destination)
		}
	})
}

func backupNow(a *core.App) *cobra.Command {
	return &cobra.Command{
		Use: "now", Short: "Ask an orchestrator that runs with --backup-to for a backup, without waiting for it", Args: cobra.NoArgs,
		Example: "  shardy backup now",
		RunE: a.RunE(func(ctx context.Context, _ []string) error {
			api, err := a.Dial()
			if err != nil {
				return err
			}
			res, err := api.RequestBackup(ctx, &operatorv1.RequestBackupRequest{})
			if err != nil {
				return backupError(err)
			}
			if a.JSON {
				return a.PrintMessage(res)
			}
			return a.PrintFields("destination", res.Destination, "backup", "requested; `shardy backup list` shows it when it is complete")
		}),
	}
}

func backupVerify(a *core.App) *cobra.Command {
	var passphraseFile string
	c := &cobra.Command{
		Use: "verify DEST", Short: "Read a whole destination, and check it against its hashes and its signed checkpoint", Args: cobra.ExactArgs(1),
		Example: "  shardy backup verify /mnt/backups/shardy --passphrase-file passphrase",
		RunE: a.RunE(func(ctx context.Context, args []string) error {
			passphrase, err := backup.ReadPassphrase(passphraseFile)
			if err != nil {
				return backupError(err)
			}
			r, err := backup.Verify(ctx, args[0], passphrase)
			if err != nil {
				return backupError(err)
			}
			if err := printVerified(a, r); err != nil || r.Damaged == 0 {
				return err
			}
			return core.Exitf(core.ExitFailed, "the backup has %s. Repair it with `shardy backup DEST --read-all`, "+
				"or use a new destination", phrase.Count(r.Damaged, "damaged file"))
		}),
	}
	passphraseFlag(c, &passphraseFile, "file with the passphrase of the keys; without it, encrypted keys are only compared with their hash")
	return c
}

func printVerified(a *core.App, r backup.Report) error {
	if a.JSON {
		return a.PrintJSON(r)
	}
	verdict, keys := "intact", "checked"
	switch {
	case r.KeysUnchanged:
		keys = "unchanged, but not decrypted; give --passphrase-file to test the passphrase"
	case !r.KeysChecked:
		verdict = "incomplete: only the events and the content are verified; give --passphrase-file"
		keys = "not checked"
	}
	if r.ChainDamage != "" && verdict == "intact" {
		verdict = "intact, except for the ledger's chain"
	}
	if r.Damaged > 0 {
		verdict = "DAMAGED"
	}
	err := a.PrintFields("verdict", verdict, "backup", fmt.Sprintf("%d, of %s", r.Number, core.FormatTime(r.Time.UnixMicro())), "deployment", r.Deployment,
		"events", fmt.Sprintf("%d, signed up to %d", r.Events, r.Signed),
		"dropped", droppedText(r.Dropped),
		"content", phrase.Count(r.Blobs, "blob")+", "+core.FormatBytes(uint64(r.BlobBytes)),
		"ledger", chainText(r.Chain, r.ChainHeight), "ledger damage", r.ChainDamage,
		"missing", missingText(r.Missing), "keys", keys)
	if err != nil {
		return err
	}
	return a.PrintLines(r.Damage...)
}
