package node

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/shardy-network/orchestrator/events/durable"
	"github.com/shardy-network/orchestrator/mesh/chain"
)

// leavePredecessor makes way for Config.Genesis if that continues the chain in Config.Dir. It renames the whole
// directory, so a crash leaves all of the old chain's votes, evidence and pending payments or none of them. The
// old files are kept, because they prove the inherited state.
func (n *Node) leavePredecessor() error {
	dir := filepath.Clean(n.cfg.Dir)
	p, err := chain.PredecessorIn(filepath.Join(dir, "chain"), n.cfg.Genesis)
	if err != nil || p == nil {
		return err
	}
	old, err := chain.Open(chain.Config{Dir: filepath.Join(dir, "chain"), Log: n.log})
	if err != nil {
		return err
	}
	if err := errors.Join(old.CheckSuccessor(p), old.Close()); err != nil {
		return err
	}
	aside := dir + "-" + old.ID()
	if err := os.Rename(dir, aside); err != nil {
		return fmt.Errorf("move the files of the chain %s aside: %w", old.ID(), err)
	}
	if err := durable.SyncDir(filepath.Dir(dir)); err != nil {
		return err
	}
	n.log.Info("moving to the ledger's new chain", "old_chain", old.ID(), "old_height", old.Height(), "old_files", aside)
	return nil
}
