package chain

import (
	"errors"

	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// requestSnapshot requests a snapshot of the current state if one is due at its height. While a
// snapshot is being written, a newer request replaces a waiting one.
func (c *Chain) requestSnapshot() {
	v := c.view.Load()
	h := v.state.Height()
	if h == 0 || h%c.cfg.SnapshotBlocks != 0 || h <= c.snapshots.newest() {
		return
	}
	for {
		select {
		case c.snapshotRequests <- *v:
			return
		default:
		}
		select {
		case <-c.snapshotRequests:
		default:
		}
	}
}

// writeSnapshots runs in its own goroutine. It writes each requested snapshot and then prunes old
// snapshots and blocks.
func (c *Chain) writeSnapshots() {
	defer c.writer.Done()
	for {
		select {
		case v := <-c.snapshotRequests:
			c.writeSnapshot(v)
		case <-c.stop:
			return
		}
	}
}

func (c *Chain) writeSnapshot(v view) {
	height := v.state.Height()
	err := c.snapshots.write(v.state, v.block, c.stop)
	if errors.Is(err, ErrClosed) {
		return
	}
	if err == nil {
		err = c.snapshots.prune(c.cfg.KeepSnapshots)
	}
	if err == nil {
		err = c.pruneBlocks()
	}
	if err != nil { // The blocks are still on disk, so this only slows down the next Open.
		c.cfg.Log.Error("cannot write a snapshot or prune old data", "height", height, "error", err)
	}
}

// pruneBlocks removes blocks older than Config.KeepBlocks. It keeps those after the oldest
// snapshot, which are needed to replay from it.
func (c *Chain) pruneBlocks() error {
	heights := c.snapshots.list()
	height := c.Height()
	if c.cfg.KeepBlocks == 0 || height <= c.cfg.KeepBlocks || len(heights) == 0 {
		return nil
	}
	return c.segments.prune(min(height-c.cfg.KeepBlocks, heights[0]) + 1)
}

// Manifest returns the manifest of the snapshot at height, or ErrNotFound.
func (c *Chain) Manifest(height uint64) (*ledgerv1.SnapshotManifest, error) {
	return c.snapshots.manifest(height)
}

// Chunk returns encoded chunk n of the snapshot at height, after checking it against the hash in
// the manifest.
func (c *Chain) Chunk(height uint64, n uint32) ([]byte, error) { return c.snapshots.chunk(height, n) }
