package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/shardy-network/orchestrator/actors/checkpoint"
	"github.com/shardy-network/orchestrator/cmd/internal/storage"
	"github.com/shardy-network/orchestrator/cmd/internal/storage/logcopy"
	"github.com/shardy-network/orchestrator/cmd/shardy/orchestrator/identity"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blobs"
	"github.com/shardy-network/orchestrator/events/durable"
	"github.com/shardy-network/orchestrator/events/pebblelog"
	"github.com/shardy-network/orchestrator/projections/transparency"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// RestoreConfig describes a restore.
type RestoreConfig struct {
	Source     string // the destination of the backups
	Number     int64  // selects a backup; 0 means the latest
	Passphrase string
	// SkipDamaged makes the restore continue without the content of damaged packs.
	SkipDamaged bool
	// Checkpoints are signed checkpoints of the lost deployment, which show how many events it had.
	Checkpoints [][]byte
	By, Reason  string

	// Copy names the target, as for logcopy. If Copy.Target is not remote, the log is created in Copy.Dir. The
	// default of Copy.Bucket is in that directory too. Copy.Source is ignored.
	Copy logcopy.Config
}

// Restored describes a finished restore.
type Restored struct {
	transparency.Restore
	Deployment string `json:"deployment"`
	Number     int64  `json:"number"`
	// Missing counts the blobs that the backup lacks although they were not deleted.
	Missing      int64 `json:"missing"`
	SkippedPacks int64 `json:"skipped_packs"`
	// ClusterFile is the file for serve --cluster, if the backup was made of a cluster.
	ClusterFile string `json:"cluster_file"`
	// Chain is the ID of the ledger's chain, or empty if none was restored. ChainDamage describes the damage to the
	// destination's chain and the blocks that it has cost, or is empty.
	Chain       string `json:"chain"`
	ChainHeight uint64 `json:"chain_height"`
	ChainDamage string `json:"chain_damage"`
}

// clusterFile is the name of a restored cluster's secrets in the data directory.
const clusterFile = "cluster.json"

// A restorer is the state of one restore.
type restorer struct {
	RestoreConfig
	archive   *archive
	catalogue catalogue
	backup    *manifest
	keys      keys
	progress  progress
	skipped   map[string]bool // the damaged packs
	localDirs []string        // the data directory, and the blob store if that is a directory
	result    Restored
}

// Restore fills an empty target from a backup, or continues an interrupted restore. It takes these steps:
//
//  1. It marks the data directory and then the log as unfinished, so that no orchestrator uses either.
//  2. It copies the content and then the events, and repeats each drop that they announce. It then compares the log's
//     Merkle root with the backup's.
//  3. It records the restore in the log, and writes the keys, the deployment's identity and the sizes of the checkpoints.
//  4. It copies the ledger's chain. That has no votes, so a validator knows that it lacks its last ones. It also
//     records the highest block that was backed up, so that the key signs none up to that height again.
//  5. It removes the marks in the opposite order.
func Restore(ctx context.Context, cfg RestoreConfig) (_ Restored, err error) {
	cfg.Copy.Bucket = cmp.Or(cfg.Copy.Bucket, storage.BlobDir(cfg.Copy.Dir))
	r := &restorer{RestoreConfig: cfg, skipped: map[string]bool{}, localDirs: []string{cfg.Copy.Dir}}
	if r.archive, err = openArchive(ctx, cfg.Source); err != nil {
		return Restored{}, err
	}
	defer func() { err = errors.Join(err, r.archive.Close()) }()
	r.Copy.Source = logcopy.Side{Name: r.archive.name}
	if r.progress, err = readProgress(cfg.Copy.Dir); err != nil {
		return Restored{}, err
	}
	if err := r.selectBackup(ctx); err != nil {
		return Restored{}, err
	}
	if r.backup.Drops > 0 && cfg.Copy.Target.Remote {
		if err := r.checkDrops(ctx); err != nil {
			return Restored{}, err
		}
	}
	if err := r.claimTarget(ctx); err != nil {
		return Restored{}, err
	}
	if err := r.fillTarget(ctx); err != nil {
		return Restored{}, err
	}
	if err := r.restoreSizes(); err != nil {
		return Restored{}, fmt.Errorf("write the sizes of the checkpoints: %w", err)
	}
	if err := r.restoreChain(ctx); err != nil {
		return Restored{}, err
	}
	for _, dir := range r.localDirs {
		if err := storage.HandOver(dir, cfg.Copy.Dir); err != nil {
			return Restored{}, fmt.Errorf("give %s to the owner of the data directory: %w", dir, err)
		}
	}
	if err := os.Remove(filepath.Join(cfg.Copy.Dir, storage.RestoreFile)); err != nil {
		return Restored{}, err
	}
	return r.result, durable.SyncDir(cfg.Copy.Dir)
}

// selectBackup finds the backup and its keys, and checks the given checkpoints against those.
func (r *restorer) selectBackup(ctx context.Context) (err error) {
	r.catalogue, err = r.archive.readAll(ctx)
	number := cmp.Or(r.Number, r.progress.Number)
	r.backup = r.catalogue.backup(number)
	switch {
	case errors.Is(err, ErrDamaged) && r.backup != nil && number == 0:
		return fmt.Errorf("%w. The latest backup before it can be restored with --backup %d", err, r.backup.Number)
	case err != nil && (!errors.Is(err, ErrDamaged) || r.backup == nil):
		return err
	case r.backup == nil:
		return r.archive.noBackup(number)
	}
	if r.keys, err = r.archive.readKeys(ctx, r.Passphrase); err != nil {
		return err
	}
	for i, signed := range r.Checkpoints {
		if _, err := checkpoint.Open(signed, r.keys.public()); err != nil {
			return refuse("checkpoint %d of %d is not one of the deployment in %s: %v", i+1, len(r.Checkpoints), r.archive.name, err)
		}
	}
	r.result = Restored{Deployment: r.archive.header.Deployment, Number: r.backup.Number, Missing: r.backup.Complete.Missing}
	return nil
}

// checkDrops refuses a remote target that cannot repeat the drops of the backup.
func (r *restorer) checkDrops(ctx context.Context) error {
	if err := logcopy.CheckDropper(ctx, r.Copy.Target, r.archive.name); err != nil {
		return err
	}
	history, err := r.catalogue.history(r.backup)
	if err != nil {
		return err
	}
	return r.explainDamage(logcopy.CheckDrops(r.Copy.Target, r.archive.name, r.archive.records(ctx, history, 0)))
}

// claimTarget marks an empty data directory as the target, or checks that it is the target of the same restore.
func (r *restorer) claimTarget(ctx context.Context) error {
	target := r.Copy.Target
	want := progress{Number: r.backup.Number, Backup: digest(encodeDocument(r.backup)), Log: target.Name, Bucket: Name(r.Copy.Bucket), Pack: r.progress.Pack}
	if p := r.progress; p == want {
		return nil
	} else if p != (progress{}) {
		return refuse("%s has an unfinished restore of backup %d with other arguments (log %s, blob store %s). Repeat that command, or restore into a new, empty target",
			r.Copy.Dir, p.Number, cmp.Or(p.Log, "in the directory"), p.Bucket)
	}
	if err := checkEmptyDir(r.Copy.Dir); err != nil {
		return err
	}
	if err := checkEmptyBucket(ctx, r.Copy.Bucket); err != nil {
		return err
	}
	if target.Remote {
		if err := checkEmptyLog(ctx, target.Log, target.Name); err != nil {
			return err
		}
	}
	if err := os.MkdirAll(r.Copy.Dir, 0o700); err != nil {
		return err
	}
	r.progress = want
	return want.save(r.Copy.Dir)
}

func (r *restorer) fillTarget(ctx context.Context) (err error) {
	target := &r.Copy.Target
	if !target.Remote {
		target.Name = storage.LogDir(r.Copy.Dir)
		log, openErr := pebblelog.Open(target.Name, pebblelog.Options{Logger: slog.New(slog.DiscardHandler)})
		if openErr != nil {
			return openErr
		}
		target.Log = log
		defer func() { err = errors.Join(err, log.Close()) }()
	}
	store, err := blobs.Open(ctx, r.Copy.Bucket, blobs.Options{Log: target.Log})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, store.Close()) }()
	if dir := store.Dir(); dir != "" {
		r.localDirs = append(r.localDirs, dir)
	}
	history, err := r.catalogue.history(r.backup)
	if err != nil {
		return err
	}
	source := func(after int64) iter.Seq2[events.Record, error] {
		return r.archive.records(ctx, history, after)
	}
	move, err := r.markLog(ctx, source)
	if err != nil {
		return r.explainDamage(err)
	}
	if err := r.load(ctx, store, source); err != nil {
		return err
	}
	if err := r.writeKeys(); err != nil {
		return err
	}
	if _, err := (storage.Stores{Log: target.Log, Dir: r.Copy.Dir, Bucket: store}).Adopt(ctx); err != nil || move.State == storage.Arrived {
		return err
	}
	arrived := move
	arrived.State = storage.Arrived
	_, err = move.Then(ctx, target.Log, arrived)
	return err
}

// markLog marks an empty log as the target of this restore, unless it has that mark, and returns its last move.
// To readers, the restored events are then copied events, whose times are those of their commands.
func (r *restorer) markLog(ctx context.Context, source logcopy.Source) (storage.Move, error) {
	target := r.Copy.Target
	move, err := storage.LastMove(ctx, target.Log)
	if err != nil || move.Backup == r.progress.Backup {
		return move, err
	}
	if err := checkEmptyLog(ctx, target.Log, target.Name); err != nil {
		return move, err
	}
	r.progress.Pack = "" // An earlier attempt may have filled a log that was then emptied.
	if err := r.progress.save(r.Copy.Dir); err != nil {
		return move, err
	}
	for first, err := range source(0) {
		if err != nil {
			return move, err
		}
		if first.IsGap() {
			continue
		}
		return move.Then(ctx, target.Log, storage.Move{
			ID: storage.NewMoveID(), History: logcopy.History(&first), Other: r.archive.name, Backup: r.progress.Backup, State: storage.Arriving,
		})
	}
	return move, damaged(manifestName(r.backup.Number), "it has no events")
}

// load copies the content and the events and records the restore, unless an earlier attempt has done that.
func (r *restorer) load(ctx context.Context, store *blobs.Store, source logcopy.Source) error {
	log := r.Copy.Target.Log
	restores, _, err := transparency.Restores(ctx, log, r.keys.public())
	if err != nil {
		return err
	}
	if n := len(restores); n > 0 && restores[n-1].Kept == r.backup.Tree.Size {
		r.result.Restore = restores[n-1]
		return nil
	}
	loader, err := r.newLoader(ctx, source)
	if err != nil {
		return r.explainDamage(err)
	}
	if err := r.loadContent(ctx, loader, store, source); err != nil {
		return err
	}
	if err := loader.AppendEvents(ctx, source, r.backup.Tree.Size); err != nil {
		return r.explainDamage(err)
	}
	r.Copy.Progress(logcopy.ComparingEvents, 0, 0)
	kept, err := storage.Measure(ctx, log, r.keys.server(), r.Checkpoints)
	if err != nil {
		return err
	}
	if kept.Tree.Size != r.backup.Tree.Size || kept.Tree.Root() != r.backup.Tree.Root() {
		return fmt.Errorf("%w: the %d events in %s do not have the Merkle root of backup %d", logcopy.ErrDiffers, kept.Tree.Size, r.Copy.Target.Name, r.backup.Number)
	}
	r.result.Restore, err = kept.Record(ctx, log, &eventv1.DeploymentRestored{By: r.By, Reason: r.Reason, Backup: r.archive.name, Number: uint64(r.backup.Number)})
	return err
}

// newLoader returns a loader for the target that has the backup's base.
func (r *restorer) newLoader(ctx context.Context, source logcopy.Source) (*logcopy.Loader, error) {
	base, err := r.archive.readBase(ctx, r.catalogue.base(r.backup))
	if err != nil {
		return nil, err
	}
	loader := logcopy.NewLoader(r.Copy)
	return loader, loader.SetBase(ctx, base, source)
}

func (r *restorer) explainDamage(err error) error {
	if errors.Is(err, ErrDamaged) {
		return fmt.Errorf("%w. Put that file back, or restore a backup with a lower number than its directory (--backup) into a new, empty target", err)
	}
	return err
}

// writeKeys writes the keys to the data directory. A cluster gets new secrets for its network and its logins, so
// that its members cannot reach any of the old members that still run, whose addresses are in the log.
func (r *restorer) writeKeys() error {
	for name, key := range r.keys {
		if err := durable.Replace(filepath.Join(r.Copy.Dir, name), key); err != nil {
			return err
		}
	}
	if !r.backup.Complete.Cluster {
		return nil
	}
	secrets, err := identity.NewCluster(r.Copy.Dir)
	if err != nil {
		return err
	}
	r.result.ClusterFile = filepath.Join(r.Copy.Dir, clusterFile)
	if err := os.Remove(r.result.ClusterFile); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return secrets.Write(r.result.ClusterFile)
}
