package orchestrator

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/deployment"
	"github.com/shardy-network/orchestrator/events/blobs"
)

// blobOptions returns the options of the blob store. The log must already be open.
func (o *Orchestrator) blobOptions() blobs.Options {
	opts := blobs.Options{Log: o.log, Readers: bucketReaders{o}, Space: o.disk}
	if o.cfg.DataDir != "" {
		opts.IndexDir = filepath.Join(o.cfg.DataDir, "pack-index")
	}
	return opts
}

// bucketReaders are the members of the cluster. Those with rules below version 4 cannot read packs.
type bucketReaders struct{ o *Orchestrator }

func (r bucketReaders) CanReadPacks() bool { return r.o.hosting.Load() && r.o.host.Rules() >= 4 }

// stores returns the deployment's stores: the log, the data directory and the bucket. They must
// already be open.
func (o *Orchestrator) stores() deployment.Stores {
	s := deployment.Stores{Log: o.log, Guard: o.guard, Dir: o.cfg.DataDir}
	if o.cfg.BlobURL != memoryBlobs {
		s.Bucket = o.blobs
	}
	s.SelfContained = o.cfg.LogURL == "" && o.cfg.BlobURL == deployment.BlobDir(o.cfg.DataDir)
	return s
}

// bindStores verifies that the log, the data directory and the bucket belong to the same
// deployment, and starts monitoring them. It must run before this process appends anything else to
// the log.
func (o *Orchestrator) bindStores(ctx context.Context) (err error) {
	o.monitor, err = o.stores().Bind(ctx, o.cfg.Logger)
	if o.cfg.Cluster != nil && errors.Is(err, deployment.ErrBucket) {
		return fmt.Errorf("%w: %w", ErrBlobsApart, err)
	}
	if err != nil {
		return err
	}
	// A member of a cluster keeps to the rules of the others, so it may return to their release. The log shows when
	// that has ended.
	if o.cfg.Cluster == nil {
		if err := deployment.RecordFormat(o.cfg.DataDir); err != nil {
			return fmt.Errorf("data directory: %w", err)
		}
	}
	o.beginning, err = deployment.Beginning(ctx, o.log)
	if err != nil {
		return fmt.Errorf("event log: %w", err)
	}
	work, stop := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { o.monitor.Run(work) })
	o.onClose(func() error {
		stop()
		running.Wait()
		return nil
	})
	return nil
}
