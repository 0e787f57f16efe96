package orchestrator

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/shardy-network/orchestrator/cmd/internal/storage"
	"github.com/shardy-network/orchestrator/events/blobs"
)

// blobOptions returns the options of the blob store. The log must already be open.
func (s *stores) blobOptions(readers bucketReaders) blobs.Options {
	opts := blobs.Options{Log: s.log, Readers: readers, Space: s.disk}
	if s.cfg.DataDir != "" {
		opts.IndexDir = filepath.Join(s.cfg.DataDir, "pack-index")
	}
	return opts
}

// bucketReaders are the members of the cluster. Those with rules below version 4 cannot read packs.
type bucketReaders struct{ o *Orchestrator }

func (r bucketReaders) CanReadPacks() bool { return r.o.hosting.Load() && r.o.host.Rules() >= 4 }

// stores returns the deployment's stores: the log, the data directory and the bucket. They must
// already be open.
func (s *stores) stores() storage.Stores {
	all := storage.Stores{Log: s.log, Guard: s.guard, Dir: s.cfg.DataDir}
	if s.cfg.BlobURL != memoryBlobs {
		all.Bucket = s.blobs
	}
	all.SelfContained = s.cfg.LogURL == "" && s.cfg.BlobURL == storage.BlobDir(s.cfg.DataDir)
	return all
}

// bind verifies that the log, the data directory and the bucket belong to the same
// deployment, and starts monitoring them. It must run before this process appends anything else to
// the log.
func (s *stores) bind(ctx context.Context) (err error) {
	s.monitor, err = s.stores().Bind(ctx, s.cfg.Logger)
	if s.cfg.Cluster != nil && errors.Is(err, storage.ErrBucket) {
		return fmt.Errorf("%w: %w", ErrBlobsApart, err)
	}
	if err != nil {
		return err
	}
	// A member of a cluster keeps to the rules of the others, so it may return to their release. The log shows when
	// that has ended.
	if s.cfg.Cluster == nil {
		if err := storage.RecordFormat(s.cfg.DataDir); err != nil {
			return fmt.Errorf("data directory: %w", err)
		}
	}
	s.beginning, err = storage.Beginning(ctx, s.log)
	if err != nil {
		return fmt.Errorf("event log: %w", err)
	}
	s.closers.run(s.monitor.Run)
	return nil
}
