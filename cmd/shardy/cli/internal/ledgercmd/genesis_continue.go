package ledgercmd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger/light"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	"github.com/shardy-network/orchestrator/cmd/internal/storage"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/logcmd"
	"github.com/shardy-network/orchestrator/mesh/chain"
	"github.com/shardy-network/orchestrator/mesh/verify"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// continueFlags holds the flags of "genesis continue".
type continueFlags struct {
	dir, chain, minStake, to string
	validators               []string
}

func genesisContinue(a *core.App) *cobra.Command {
	var f continueFlags
	c := &cobra.Command{
		Use: "continue", Short: "Create a genesis that continues a ledger whose quorum is lost for good", Args: cobra.NoArgs,
		Long: "Create the genesis of a new chain that starts with the state after the last block in a stopped orchestrator's data\n" +
			"directory: balances, stakes, escrows, penalties, anchors and the records of payments. The new chain has another name\n" +
			"and other validators, so no earlier transaction or vote is valid on it.\n\n" +
			"The same block and flags give the same file, so every operator can check it by repeating the command. An orchestrator\n" +
			"moves to the new chain when it is started with the file as --mesh-genesis.",
		Example: "  shardy genesis continue --data-dir ./anna --chain lab-2 --validator ./anna@anna -o lab-2.genesis",
		RunE: a.RunE(func(ctx context.Context, _ []string) error {
			root, err := f.genesis(a)
			if err != nil {
				return err
			}
			if err := a.Workspace().WriteOutput(ctx, f.to, root.Encoded); err != nil || f.to == "-" {
				return err
			}
			g := root.Document
			if a.JSON {
				return a.PrintJSON(map[string]any{
					"file": f.to, "chain_id": g.ChainId, "hash": core.Hex(root.Hash[:]), "bytes": len(root.Encoded),
					"predecessor": describePredecessor(g.Predecessor),
				})
			}
			return a.PrintFields("file", f.to, "chain", g.ChainId, "hash", core.Hex(root.Hash[:]),
				"continues", describePredecessor(g.Predecessor).String(),
				"validators", len(g.Validators), "money", core.FormatMoney(root.State.Supply().Total))
		}),
	}
	logcmd.DataDirFlag(c, &f.dir)
	fl := c.Flags()
	fl.StringVar(&f.chain, "chain", "", "name of the new chain, which no earlier chain has had: 1 to 32 characters from a-z, 0-9 and -")
	fl.StringArrayVar(&f.validators, "validator", nil, "initial validator, as KEY[@NAME[,MULTIADDR...]] (may be repeated)")
	fl.StringVar(&f.minStake, "min-stake", "", "stake that a validator needs, in units (default: as on the old chain)")
	core.OutputFlag(c, &f.to, "output", "o", "", "output file, or - for stdout")
	requireFlags(c, "chain", "validator", "output")
	return c
}

func (f continueFlags) genesis(a *core.App) (*verify.Genesis, error) {
	var validators []*ledgerv1.Validator
	for _, text := range f.validators {
		v, err := parseValidator("--validator", text)
		if err != nil {
			return nil, err
		}
		validators = append(validators, v)
	}
	slices.SortFunc(validators, func(a, b *ledgerv1.Validator) int { return bytes.Compare(a.Key, b.Key) })
	g, err := successorOf(a, f.dir)
	if err != nil {
		return nil, err
	}
	g.ChainId = f.chain
	g.Validators = validators
	if f.minStake != "" {
		g.Params.MinValidatorStake, err = core.ParseAmount("--min-stake", f.minStake)
		if err != nil {
			return nil, err
		}
	}
	encoded, err := proto.MarshalOptions{Deterministic: true}.Marshal(g)
	if err != nil {
		return nil, err
	}
	root, err := verify.ParseGenesis(encoded)
	if err != nil {
		return nil, core.Usagef("%w (choose a new name, and one or at least four validators with the stake that --min-stake sets)", err)
	}
	return root, nil
}

// successorOf returns the incomplete successor of the chain in a data directory.
func successorOf(a *core.App, dataDir string) (_ *ledgerv1.Genesis, err error) {
	dir := filepath.Join(storage.MeshDir(dataDir), "chain")
	if _, err := os.Stat(filepath.Join(dir, "genesis")); err != nil {
		return nil, core.Exitf(core.ExitNotFound, "%s has no ledger; name the data directory of an orchestrator that ran with --mesh: %w", dataDir, err)
	}
	c, err := chain.Open(chain.Config{Dir: dir})
	if errors.Is(err, chain.ErrLocked) {
		return nil, core.Exitf(core.ExitRefused, "stop the orchestrator of %s first: %w", dataDir, err)
	}
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, c.Close(), storage.HandOver(dir, dataDir)) }()
	if c.HasPrunedPayments() {
		a.Logf("warning: %s lacks the blocks before %d, so unpaid jobs from before that block may stay unpaid. "+
			"If another operator has more blocks, derive the genesis there", dataDir, c.Status().Low)
	}
	return c.Successor()
}

// predecessorSummary names the block that a genesis continues.
type predecessorSummary struct {
	ChainID string `json:"chain_id"`
	Height  uint64 `json:"height"`
	Block   string `json:"block"`
}

func describePredecessor(p *ledgerv1.Predecessor) predecessorSummary {
	h, _ := light.ParseHeader("", p.GetHeader()) // The genesis was validated.
	block := seal.HeaderHash(p.GetHeader())
	return predecessorSummary{ChainID: h.GetChainId(), Height: h.GetHeight(), Block: core.Hex(block[:])}
}

// String returns "" for a genesis without a predecessor.
func (p predecessorSummary) String() string {
	if p.ChainID == "" {
		return ""
	}
	return fmt.Sprintf("%s after block %d, %s", p.ChainID, p.Height, p.Block)
}
