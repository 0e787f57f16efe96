package storage

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/shardy-network/orchestrator/actors/checkpoint"
	"github.com/shardy-network/orchestrator/events/durable"
	"github.com/shardy-network/orchestrator/gateway/written"
)

// CheckpointFile names the copy of the latest published checkpoint, both in a data directory and in
// the bucket. The copies outlive the Merkle tree's directory, so that a rebuilt tree can be compared
// with what was published.
const CheckpointFile = "deployment-checkpoint"

func parseCheckpoint(signed []byte) ([]byte, error) {
	_, err := checkpoint.Read(signed)
	return signed, err
}

// Published returns the signed checkpoints that the data directory and the bucket have recorded. It
// does not verify their signatures.
func (s Stores) Published(ctx context.Context) (all [][]byte, _ error) {
	if s.Dir == "" {
		return nil, nil
	}
	name := filepath.Join(s.Dir, CheckpointFile)
	signed, err := written.File(name, MaxFileBytes)
	switch {
	case err == nil:
		if _, err := parseCheckpoint(signed); err != nil {
			return nil, damaged(name, err)
		}
		all = append(all, signed)
	case !errors.Is(err, fs.ErrNotExist):
		return nil, err
	}
	if signed, err = readMarker(ctx, s.Bucket, CheckpointFile, parseCheckpoint); signed != nil {
		all = append(all, signed)
	}
	return all, err
}

// forgetLog removes what the stores have recorded about the log, apart from the bookmarks.
func (s Stores) forgetLog(ctx context.Context) error {
	for _, name := range []string{CheckpointFile, retentionFile} {
		if err := os.Remove(filepath.Join(s.Dir, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	if s.Bucket == nil {
		return nil
	}
	return s.Bucket.DeleteMarker(ctx, CheckpointFile)
}

// RecordCheckpoints makes the monitor store the checkpoint that latest returns, as often as the
// bookmarks. The function returns nil if there is none to store.
func (m *Monitor) RecordCheckpoints(latest func() []byte) { m.latest.Store(&latest) }

// saveCheckpoint writes the latest checkpoint to the data directory and, if withBucket is set, to
// the bucket. A failed write is retried by a later call.
func (m *Monitor) saveCheckpoint(ctx context.Context, withBucket bool) {
	latest := m.latest.Load()
	if latest == nil {
		return
	}
	signed := (*latest)()
	c, err := checkpoint.Read(signed)
	if err != nil {
		return
	}
	if m.signedInDir != c {
		err := durable.Replace(filepath.Join(m.stores.Dir, CheckpointFile), signed)
		if err == nil {
			m.signedInDir = c
		} else if !m.checkpointFailed {
			m.logger.Warn("cannot record the latest checkpoint in the data directory", "error", err)
		}
		m.checkpointFailed = err != nil
	}
	if !withBucket || m.signedInBucket == c {
		return
	}
	// The members of a cluster share the bucket, and another one may be further ahead.
	there, err := readMarker(ctx, m.stores.Bucket, CheckpointFile, checkpoint.Read)
	if err == nil && (there.Origin == c.Origin && there.Size >= c.Size || m.stores.Bucket.WriteMarker(ctx, CheckpointFile, signed) == nil) {
		m.signedInBucket = c
	}
}
