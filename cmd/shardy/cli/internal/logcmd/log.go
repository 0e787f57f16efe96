package logcmd

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/internal/storage"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/workcmd"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/pebblelog"
)

// Command returns the "shardy log" command.
func Command(a *core.App) *cobra.Command {
	c := &cobra.Command{Use: "log", Short: "Maintain the event log in a data directory (the orchestrator must be stopped)"}
	c.AddCommand(logFsck(a), logBackup(a), logSweep(a), logArchive(a), logAdopt(a), logCopy(a))
	return c
}

// LogDir returns the directory of the event log within a data directory or a backup.
func LogDir(dataDir string) string {
	if storage.IsBackup(dataDir) {
		return dataDir
	}
	return storage.LogDir(dataDir)
}

// requireLog returns an error if dataDir has no event log, because opening it would create an empty
// one.
func requireLog(dataDir string) error {
	if _, err := os.Stat(LogDir(dataDir)); err != nil {
		return core.Exitf(core.ExitNotFound, "no event log in %s: %w", dataDir, err)
	}
	return nil
}

// OpenLog opens the existing event log of a data directory.
func OpenLog(dataDir string) (*pebblelog.Log, error) {
	if err := requireLog(dataDir); err != nil {
		return nil, err
	}
	log, err := pebblelog.Open(LogDir(dataDir), pebblelog.Options{Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		return nil, err
	}
	if err := storage.RefusePlainDrops(context.Background(), log); err != nil {
		return nil, errors.Join(err, log.Close())
	}
	return log, nil
}

// DataDirFlag adds the required --data-dir flag.
func DataDirFlag(c *cobra.Command, to *string) {
	c.Flags().StringVar(to, "data-dir", "", "the orchestrator's data directory")
	if err := c.MarkFlagRequired("data-dir"); err != nil {
		panic(err) // the flag was defined one line above
	}
}

// fsckResult is the --json output of "log fsck".
type fsckResult struct {
	Clean    bool   `json:"clean"`
	Events   uint64 `json:"events"` // like the other counts, covers the log only up to the first corruption
	Streams  uint64 `json:"streams"`
	Blobs    uint64 `json:"blobs"`
	Head     uint64 `json:"head"`
	Unsealed uint64 `json:"unsealed"`
	Damage   string `json:"damage,omitempty"`
}

func logFsck(a *core.App) *cobra.Command {
	var dir string
	c := &cobra.Command{
		Use: "fsck", Short: "Check the whole log for corruption, without modifying it", Args: cobra.NoArgs,
		Example: "  shardy log fsck --data-dir /var/lib/shardy",
		RunE: a.RunE(func(ctx context.Context, _ []string) error {
			if err := requireLog(dir); err != nil {
				return err
			}
			// Fsck reports a log that cannot be opened.
			_ = pebblelog.Inspect(LogDir(dir), func(log events.Log) { warnIfMoved(ctx, a.Err, log) })
			r, err := pebblelog.Fsck(LogDir(dir))
			if err != nil && !errors.Is(err, events.ErrCorrupt) {
				return err
			}
			res := fsckResult{Clean: err == nil, Events: r.Events, Streams: r.Streams, Blobs: r.Blobs, Head: uint64(r.Head), Unsealed: r.Unsealed}
			if err != nil {
				res.Damage = err.Error()
			}
			if a.JSON {
				return errors.Join(a.PrintJSON(res), err)
			}
			perr := a.PrintFields("events", fmt.Sprintf("%d in %d streams, head %d", res.Events, res.Streams, res.Head),
				"blobs", res.Blobs, "unsealed", res.Unsealed)
			return errors.Join(perr, err)
		}),
	}
	DataDirFlag(c, &dir)
	return c
}

func logBackup(a *core.App) *cobra.Command {
	var dir string
	var old bool
	c := &cobra.Command{
		Use: "backup DIR", Short: "Copy the event log to a new directory", Args: cobra.ExactArgs(1),
		Long: "Copy the event log, including content of up to 64 KiB, to a new directory. Back up the blob store and the *.key files\n" +
			"separately. The audit commands and log fsck accept the backup as --data-dir.\n\n" +
			"To restore a backup, copy it to the log subdirectory of the data directory and run log adopt.",
		Example: "  shardy log backup /backup/2026-11-22 --data-dir /var/lib/shardy",
		RunE: a.RunE(func(ctx context.Context, args []string) (err error) {
			log, err := OpenLog(dir)
			if err != nil {
				return err
			}
			if !old {
				err = refuseOldBackup(ctx, log)
			}
			if err == nil {
				err = log.Backup(ctx, args[0])
			}
			if cerr := log.Close(); err == nil {
				err = cerr
			}
			return workcmd.ReportDone(a, err, args[0], "written")
		}),
	}
	DataDirFlag(c, &dir)
	c.Flags().BoolVar(&old, "old-log", false, "copy the log even if the deployment has moved to another one with log copy")
	return c
}
