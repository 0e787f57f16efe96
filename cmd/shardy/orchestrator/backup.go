package orchestrator

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/cmd/internal/storage"
	"github.com/shardy-network/orchestrator/cmd/internal/storage/backup"
	"github.com/shardy-network/orchestrator/cmd/shardy/orchestrator/identity"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/gateway/operator"
	"github.com/shardy-network/orchestrator/projections/metrics"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// BackupConfig makes an orchestrator write backups itself.
type BackupConfig struct {
	// To is a directory or the URL of a bucket. If it is empty, the orchestrator writes no backups.
	To string
	// Every is the time between two backups. If it is 0, they are made only on request.
	Every time.Duration
	// Passphrase encrypts the keys in the backup. It is optional.
	Passphrase string
}

func (c BackupConfig) validate(dataDir string) error {
	switch {
	case c.Every < 0 || c.Every > 0 && c.Every < time.Second:
		return fmt.Errorf("%w: --backup-every %s: want at least 1s, or 0 for backups on request only", ErrConfig, c.Every)
	case c.To == "" && c.Passphrase != "":
		return fmt.Errorf("%w: a passphrase for backups requires their destination (--backup-to)", ErrConfig)
	case c.To != "" && dataDir == "":
		return fmt.Errorf("%w: backups require a data directory (--data-dir)", ErrConfig)
	}
	return nil
}

// backups is the orchestrator's state for backups.
type backups struct {
	schedule    *backup.Schedule // nil without BackupConfig.To
	reads       backup.Reads
	lastSuccess atomic.Int64 // in microseconds, as the latest scrape that could read the log has found it
	unfinished  atomic.Int64 // the runs since then, from the same scrape
}

// openBackups prepares the orchestrator's own backups.
func (o *Orchestrator) openBackups(ctx context.Context) (err error) {
	if c := o.cfg.Backup; c.To != "" {
		o.backups.schedule, err = backup.NewSchedule(ctx, backup.ScheduleConfig{
			Destination: c.To,
			Passphrase:  c.Passphrase,
			Every:       c.Every,
			Log:         o.storage.log,
			Ready:       o.ready,
			Logger:      o.cfg.Logger,
			Chain:       chainBackupAPI{o},
			Source:      func(by string) backup.Source { return o.backupAPI(by) },
		})
	}
	return err
}

// lastSuccessMetric returns the time of the latest recorded backup. It keeps its value while the log is unavailable.
func (b *backups) lastSuccessMetric(ctx context.Context, log events.Log, logUnavailable bool) metrics.Figure {
	if !logUnavailable {
		if last, err := backup.LastCompleted(ctx, log, ""); err == nil {
			b.lastSuccess.Store(last.GetAtUs())
		}
	}
	return gauge("backup_last_success_timestamp_seconds",
		"Unix time at which the latest backup was completed, or 0 if there is none.",
		float64(b.lastSuccess.Load())/1e6)
}

// unfinishedMetric is like lastSuccessMetric, for the number of later runs.
func (b *backups) unfinishedMetric(ctx context.Context, log events.Log, logUnavailable bool) metrics.Figure {
	if !logUnavailable {
		if n, err := backup.Unfinished(ctx, log); err == nil {
			b.unfinished.Store(n)
		}
	}
	return gauge("backup_unfinished_runs", "Backups that were started since the latest complete one, up to 100.",
		float64(b.unfinished.Load()))
}

// backupAPI implements BackupService for one caller.
type backupAPI struct {
	backup.Reader
	o  *Orchestrator
	by string
}

func (o *Orchestrator) backupAPI(by string) op.BackupServiceHandler {
	reader := backup.Reader{Log: o.storage.log, Blobs: o.storage.blobs, Reads: &o.backups.reads, Signed: o.signedForBackup}
	return backupAPI{Reader: reader, o: o, by: by}
}

// recordedName removes the credentials from a destination that a caller has named.
func recordedName(destination string) string {
	if strings.Contains(destination, "://") {
		return backup.Name(destination)
	}
	return destination // It is a path on the caller's machine.
}

func (b backupAPI) BeginBackup(
	ctx context.Context, req *operatorv1.BeginBackupRequest,
) (_ *operatorv1.BeginBackupResponse, err error) {
	o := b.o
	if o.cfg.DataDir == "" {
		return nil, operator.ErrNoDataDir
	}
	res := &operatorv1.BeginBackupResponse{Keys: map[string][]byte{}, Cluster: o.cluster != nil}
	res.Ledger, err = o.hasLedger(ctx)
	if err != nil {
		return nil, err
	}
	res.Deployment, err = storage.Identity(ctx, o.storage.log)
	if err != nil {
		return nil, err
	}
	res.Keys[identity.ServerKey] = o.storage.key.Seed()
	for _, name := range []string{identity.GroupKey, identity.RingerKey} {
		res.Keys[name], err = identity.Secret(o.cfg.DataDir, name)
		if err != nil {
			return nil, err
		}
	}
	res.Checkpoint, err = o.views.checkpointForBackup(ctx)
	if err != nil {
		return nil, err
	}
	_, err = o.host.Do(ctx, actors.BackupsAddress, &eventv1.Command{Kind: &eventv1.Command_StartBackup{
		StartBackup: &eventv1.StartBackup{By: b.by, Destination: recordedName(req.Destination)},
	}})
	if err != nil {
		return nil, err
	}
	return res, nil
}

// checkpointForBackup returns the latest signed checkpoint, or nil. A lean member takes it from the bucket.
func (v *views) checkpointForBackup(ctx context.Context) ([]byte, error) {
	if v.cfg.lean() {
		all, err := v.storage.stores().Published(ctx)
		if len(all) == 0 {
			return nil, err
		}
		return all[len(all)-1], err
	}
	if v.tree.Err() != nil {
		return nil, nil // The log may contradict it, and is still worth a backup.
	}
	signed, _ := v.tree.Latest() // nil before the first checkpoint
	return signed, nil
}

func (b backupAPI) FinishBackup(
	ctx context.Context, req *operatorv1.FinishBackupRequest,
) (*operatorv1.FinishBackupResponse, error) {
	b.Reads.Finish()
	f := req.Backup
	_, err := b.o.host.Do(ctx, actors.BackupsAddress, &eventv1.Command{Kind: &eventv1.Command_CompleteBackup{
		CompleteBackup: &eventv1.CompleteBackup{Backup: &eventv1.BackupCompleted{
			By:          b.by,
			Destination: recordedName(f.Destination),
			Number:      f.Number,
			Events:      f.Events,
			NewEvents:   f.NewEvents,
			Bytes:       f.Bytes,
			Missing:     f.Missing,
		}},
	}})
	return new(operatorv1.FinishBackupResponse), err
}

func (b backupAPI) ListBackups(
	ctx context.Context, _ *operatorv1.ListBackupsRequest,
) (*operatorv1.ListBackupsResponse, error) {
	res, err := backup.Recorded(ctx, b.o.storage.log)
	if s := b.o.backups.schedule; err == nil && s != nil {
		res.Destination, res.Error = s.Name(), s.LastError()
	}
	return res, err
}

func (b backupAPI) RequestBackup(
	context.Context, *operatorv1.RequestBackupRequest,
) (*operatorv1.RequestBackupResponse, error) {
	s := b.o.backups.schedule
	if s == nil {
		return nil, operator.ErrNoBackupDestination
	}
	s.Request(b.by)
	return &operatorv1.RequestBackupResponse{Destination: s.Name()}, nil
}

// dashboardBackups supplies the dashboard's page of backups.
type dashboardBackups struct{ o *Orchestrator }

func (d dashboardBackups) ListBackups(ctx context.Context) (*operatorv1.ListBackupsResponse, error) {
	return d.o.backupAPI("").ListBackups(ctx, nil)
}

func (d dashboardBackups) RequestBackup(ctx context.Context, by string) error {
	_, err := act(ctx, actions{d.o.api}, by, op.BackupServiceRequestBackupProcedure, d.o.api.RequestBackup,
		new(operatorv1.RequestBackupRequest))
	return err
}
