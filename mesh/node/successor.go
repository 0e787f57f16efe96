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
	g, err := chain.SuccessorOf(filepath.Join(dir, "chain"), n.cfg.Genesis)
	if err != nil || g == nil {
		return err
	}
	old, err := chain.Open(chain.Config{Dir: filepath.Join(dir, "chain"), Log: n.log})
	if err != nil {
		return err
	}
	verified, err := old.CheckSuccessor(g)
	if err := errors.Join(err, old.Close()); err != nil {
		return err
	}
	if !verified {
		n.log.Warn("cannot verify the balances and parameters in the new genesis, because this node lacks the old chain's last block; "+
			"compare the file's hash with that of an operator who has derived it", "old_chain", old.ID(), "old_height", old.Height())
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
