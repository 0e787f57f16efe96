package orchestrator

import (
	"context"
	"crypto/ed25519"
	"fmt"
	"os"

	"github.com/shardy-network/orchestrator/cmd/internal/storage"
	"github.com/shardy-network/orchestrator/cmd/shardy/orchestrator/identity"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blobs"
	"github.com/shardy-network/orchestrator/events/diskspace"
	"github.com/shardy-network/orchestrator/events/kurrent"
	"github.com/shardy-network/orchestrator/projections/transparency"
)

// stores holds the durable state of a process: its key, the event log and the blob store, with the
// monitors that watch them. Its fields are set during New and are read-only afterwards.
type stores struct {
	cfg     *Config
	closers *closers

	key     ed25519.PrivateKey
	log     events.Log
	guard   *kurrent.Guard // nil unless the log is remote
	blobs   *blobs.Store
	disk    *diskspace.Guard
	monitor *storage.Monitor

	move      storage.Move          // the log's last move
	beginning events.Position       // precedes all events of the deployment
	restored  *transparency.Restore // the log's last restore, or nil; it cannot change while the log is served
	origins   []string              // the origins of the checkpoints after each restore, oldest first

	archiveErr error // not nil if an archive of the local log was not writable at the start
}

// open opens the data directory, the log and the blob store. The caller must call bind before it appends to the log.
func (s *stores) open(ctx context.Context, readers bucketReaders) (err error) {
	if s.cfg.DataDir != "" {
		if err := storage.RefuseBackup(s.cfg.DataDir); err != nil {
			return err
		}
		if err := storage.RefuseNewerDir(s.cfg.DataDir); err != nil {
			return err
		}
		if err := os.MkdirAll(s.cfg.DataDir, 0o700); err != nil {
			return fmt.Errorf("data directory: %w", err)
		}
	}
	s.watchDisks()
	if s.cfg.Cluster != nil {
		if err := s.cfg.Cluster.Secrets.Install(s.cfg.DataDir); err != nil {
			return err
		}
	}
	s.key, err = identity.Server(s.cfg.DataDir)
	if err != nil {
		return err
	}
	s.log, err = s.openLog(ctx)
	if err != nil {
		return err
	}
	s.closers.add(s.log.Close)
	if remote, ok := s.log.(diskspace.Remote); ok {
		s.closers.run(func(ctx context.Context) { s.disk.Follow(ctx, remote) })
	}
	s.blobs, err = blobs.Open(ctx, s.cfg.BlobURL, s.blobOptions(readers))
	if err != nil {
		return err
	}
	s.closers.add(s.blobs.Close)
	return nil
}

// readRestore reads the log's restores.
func (s *stores) readRestore(ctx context.Context) error {
	all, _, err := transparency.Restores(ctx, s.log, s.key.Public().(ed25519.PublicKey))
	if err != nil {
		return err
	}
	for _, restore := range all {
		s.restored = &restore
		s.origins = append(s.origins, restore.Origin)
	}
	return nil
}

// restoredText describes the log's last restore, or is empty.
func (s *stores) restoredText() string {
	if s.restored == nil {
		return ""
	}
	return s.restored.String()
}
