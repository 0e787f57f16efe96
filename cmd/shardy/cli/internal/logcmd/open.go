package logcmd

import (
	"context"
	"errors"
	"time"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/internal/storage/backup"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/kurrent"
)

// Flags selects an event log and its blob store.
type Flags struct {
	Dir   string // data directory of a stopped orchestrator, or a backup of one
	URI   string // URL of a remote log
	Blobs string // location of the blob store; if empty, the one in Dir
	// Backup is a destination of shardy backup, which takes the place of all the others.
	Backup string

	command *cobra.Command // set by AddLogFlags
	app     *core.App      // set by AddBackupFlag
}

// AddFlags adds --data-dir, --log and --blobs to c.
func (l *Flags) AddFlags(c *cobra.Command) {
	l.AddLogFlags(c)
	c.Flags().StringVar(&l.Blobs, "blobs", "", "location of the blob store (default: the one in the data directory)")
}

// AddLogFlags adds --data-dir and --log to c.
func (l *Flags) AddLogFlags(c *cobra.Command) {
	l.command = c
	c.Flags().StringVar(&l.Dir, "data-dir", "", "data directory of a stopped orchestrator, or a backup of one")
	c.Flags().StringVar(&l.URI, "log", "", "URL of a remote event log, for example esdb://127.0.0.1:2113?tls=false")
}

// AddBackupFlag adds --backup to c.
func (l *Flags) AddBackupFlag(a *core.App, c *cobra.Command) {
	l.app = a
	c.Flags().StringVar(&l.Backup, "backup", "",
		"destination of shardy backup to read instead of a log, with its dropped history; needs space for all of it in $TMPDIR")
}

// OpenBackup loads the backup that the flags select. It sets the source and the functions of cfg.
func (l *Flags) OpenBackup(ctx context.Context, cfg backup.ReplicaConfig) (*backup.Replica, error) {
	if l.Dir != "" || l.URI != "" || l.Blobs != "" {
		return nil, core.Usagef("--backup cannot be combined with --data-dir, --log or --blobs")
	}
	cfg.Source = l.Backup
	cfg.Progress = (&copyProgress{a: l.app}).report
	cfg.Loading = func(dir string, b backup.Summary, bytes int64) {
		l.app.Logf("loading backup %d of %s into %s; it has %s compressed, and needs several times that (TMPDIR selects the place)",
			b.Number, core.FormatTime(b.Time.UnixMicro()), dir, core.FormatBytes(uint64(bytes)))
	}
	replica, err := backup.OpenReplica(ctx, cfg)
	if err != nil && ctx.Err() == nil { // An interrupted audit cannot be continued.
		err = backupError(err)
	}
	return replica, err
}

// IsSet reports whether the flags select a log.
func (l *Flags) IsSet() bool { return l.Dir != "" || l.URI != "" || l.Backup != "" }

// connectTimeout limits the time to connect to a remote log.
const connectTimeout = 15 * time.Second

// OpenRemote connects to the remote log at uri. If guard is not nil, it makes calls fail after the
// server's log has been replaced.
func OpenRemote(ctx context.Context, uri string, guard *kurrent.Guard) (events.Log, error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	log, err := kurrent.Open(ctx, uri, kurrent.Options{Guard: guard})
	switch {
	case errors.Is(err, kurrent.ErrURI):
		return nil, core.Usage(err)
	case errors.Is(err, events.ErrDenied):
		return nil, core.Exitf(core.ExitRefused, "%w", err)
	case errors.Is(err, events.ErrUnavailable):
		return nil, core.Exitf(core.ExitUnavailable, "cannot reach the log server: %w", err)
	case err != nil:
		return nil, err
	}
	return log, nil
}
