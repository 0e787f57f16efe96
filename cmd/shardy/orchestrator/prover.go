package orchestrator

import (
	"context"
	"crypto/ed25519"
	"fmt"
	"time"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/gateway/operator"
	"github.com/shardy-network/orchestrator/projections/audit"
)

// treeTimeout is how long a request for an audit bundle waits for the log's Merkle tree to include
// its records.
const treeTimeout = 10 * time.Second

// prover returns the prover that links the records of audit bundles to the log's Merkle tree.
func (v *views) prover() audit.Prover {
	return audit.TreeProver{
		Tree: v.tree, Key: v.storage.key.Public().(ed25519.PublicKey),
		Await: func(ctx context.Context, pos events.Position) error {
			ctx, cancel := context.WithTimeout(ctx, treeTimeout)
			defer cancel()
			if err := v.runner.WaitFor(ctx, v.tree.Name(), pos); err != nil {
				return fmt.Errorf("%w: %w", operator.ErrTreeBehind, err)
			}
			return nil
		},
	}
}
