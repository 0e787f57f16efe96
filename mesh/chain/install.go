package chain

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/ledger/light"
	"github.com/shardy-network/orchestrator/events/durable"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// Install replaces the state with a snapshot that is ahead of the last block, and discards the
// older blocks. It reads the chunks once, in order, and verifies everything before it changes
// anything. path proves the snapshot's validator set; it may be nil if that is the chain's current
// set or the snapshot is of the trusted block. The snapshot and path are durable when Install
// returns. An error that wraps ledger.ErrSnapshot is the fault of the manifest's author: the chunks
// do not match the block.
func (c *Chain) Install(m *ledgerv1.SnapshotManifest, path *Road, chunk func(n uint32) ([]byte, error)) error {
	encoded, err := deterministic.Marshal(m)
	if err != nil || len(encoded) > MaxManifestBytes {
		return fmt.Errorf("%w: manifest of %d bytes", ErrRefused, len(encoded))
	}
	c.commit.Lock()
	defer c.commit.Unlock()
	if c.failed != nil {
		return c.failed
	}
	if path == nil {
		path = c.Road()
	}
	if err := path.Trusts(m.GetBlock()); err != nil {
		return err
	}
	header, err := light.ParseHeader(c.id, m.Block.Block.Header)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrRefused, err)
	}
	if header.Height <= c.Height() {
		return fmt.Errorf("%w: the snapshot is at height %d, but the chain is already at %d", ErrGap, header.Height, c.Height())
	}
	temp := c.snapshots.path(header.Height) + ".installed" + durable.Ending
	if err := errors.Join(os.RemoveAll(temp), os.Mkdir(temp, 0o700)); err != nil {
		return err
	}
	state, err := assemble(c.id, m, func(n uint32) ([]byte, error) {
		b, err := chunk(n)
		if err != nil {
			return nil, err
		}
		return b, writeFile(filepath.Join(temp, chunkName(n)), b)
	})
	if err == nil {
		state, err = state.WithGenesis(c.genesis)
	}
	if err != nil {
		if errors.Is(err, ledger.ErrSnapshot) {
			err = fmt.Errorf("%w: %w", ErrRefused, err)
		}
		return errors.Join(err, os.RemoveAll(temp))
	}
	// Write the validator set changes before the snapshot, just as they are written before a block.
	if err := c.storePath(path, header, m.Block, state); err != nil {
		return errors.Join(err, os.RemoveAll(temp))
	}
	if err := c.snapshots.finish(temp, header.Height, encoded); err != nil {
		if truncErr := c.changes.truncateFrom(c.Height() + 1); truncErr != nil {
			c.failed = fmt.Errorf("%w: %w", ErrFailed, truncErr)
		}
		return errors.Join(err, c.failed, os.RemoveAll(temp))
	}
	if err := c.segments.restart(header.Height + 1); err != nil {
		c.failed = fmt.Errorf("%w: %w", ErrFailed, err)
		return c.failed
	}
	c.publish(view{state: state, block: m.Block})
	return nil
}
