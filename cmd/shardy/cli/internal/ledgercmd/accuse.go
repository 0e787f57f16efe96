package ledgercmd

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"strings"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/actors/checkpoint"
	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/cmd/shardy/internal/ledgerverify"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

func ledgerAccuse(a *core.App) *cobra.Command {
	var s txFlags
	var files []string
	var accused, fork string
	c := &cobra.Command{
		Use: "accuse", Short: "Have an orchestrator punished that signed two logs, or validators that signed two blocks of one height", Args: cobra.NoArgs,
		Long: "With --checkpoint (twice) it hands in two checkpoints of one log, both signed by its orchestrator, of one size and with\n" +
			"different roots. Each can come from anywhere: from the orchestrator's own tree, from a proof, from a friend.\n" +
			"With --fork it hands in what ledger verify --at --json has found: validators whose votes for one height and view are\n" +
			"under two blocks. Either costs a part of the stake, and the place among the validators for good.",
		Example: "  shardy ledger accuse --checkpoint mine.checkpoint --checkpoint theirs.checkpoint --key worker.key\n" +
			"  shardy ledger accuse --fork fork.json --key worker.key",
		RunE: a.RunE(func(ctx context.Context, _ []string) error {
			switch {
			case fork != "" && len(files) == 0:
				return accuseValidators(ctx, a, &s, fork)
			case fork == "" && len(files) == 2:
				return accuseLog(ctx, a, &s, files, accused)
			}
			return core.Usagef("want two files, --checkpoint A --checkpoint B, or --fork FILE")
		}),
	}
	s.addFlags(c)
	c.Flags().StringArrayVar(&files, "checkpoint", nil, "file with a signed checkpoint (twice)")
	c.Flags().StringVar(&accused, "accused", "", "the orchestrator's public key (default: the account whose key the checkpoints' origin begins)")
	c.Flags().StringVar(&fork, "fork", "", "file with what ledger verify --at --json printed")
	return c
}

// accuseLog hands in two checkpoints.
func accuseLog(ctx context.Context, a *core.App, s *txFlags, files []string, accusedFlag string) error {
	pair := make([][]byte, 2)
	for i, file := range files {
		var err error
		if pair[i], err = core.ReadSigned(file, ledger.MaxNoteBytes); err != nil {
			return err
		}
	}
	origin, err := ledgerverify.CheckConflictingCheckpoints(pair[0], pair[1])
	if err != nil {
		return err
	}
	accused, err := resolveAccused(ctx, a, accusedFlag, origin)
	if err != nil {
		return err
	}
	for i, note := range pair {
		if _, err := checkpoint.Open(note, accused); err != nil {
			return core.Exitf(core.ExitRefused, "%s: %w", files[i], err)
		}
	}
	if err := a.Confirm("accuse %x of signing two logs", accused); err != nil {
		return err
	}
	return sendTransaction(ctx, a, s, ledgerverify.EquivocationAction(&ledgerv1.Equivocation{
		Kind: &ledgerv1.Equivocation_Checkpoints{Checkpoints: &ledgerv1.CheckpointPair{Orchestrator: accused, First: pair[0], Second: pair[1]}},
	}))
}

// maxFork bounds a file of a comparison.
const maxForkFileBytes = 1 << 20

// accuseVoters hands in every validator that signed both sides of a fork, each in a transaction of its own: one that was
// punished already does not save the others.
func accuseValidators(ctx context.Context, a *core.App, s *txFlags, file string) error {
	data, err := a.ReadInput(file, maxForkFileBytes)
	if err != nil {
		return err
	}
	pairs, err := ledgerverify.ConflictingVotes(data)
	if err != nil {
		return core.Exitf(core.ExitRefused, "%s: %w", file, err)
	}
	for _, p := range pairs {
		if err := a.Confirm("accuse %x of signing two blocks of height %d", p.Validator, p.First.Height); err != nil {
			return err
		}
	}
	var errs []error
	for _, p := range pairs {
		errs = append(errs, sendTransaction(ctx, a, s, ledgerverify.EquivocationAction(&ledgerv1.Equivocation{Kind: &ledgerv1.Equivocation_Votes{Votes: p}})))
	}
	return cmp.Or(errs...)
}

// accused is whose log it is. The origin of an orchestrator's log holds the beginning of its key.
func resolveAccused(ctx context.Context, a *core.App, given, origin string) ([]byte, error) {
	api, err := a.Dial()
	if err != nil {
		return nil, err
	}
	if given != "" {
		return api.ResolveAccount(ctx, given)
	}
	begin, ok := strings.CutPrefix(origin, "shardy/")
	prefix, err := hex.DecodeString(begin)
	if !ok || err != nil || len(prefix) != 8 {
		return nil, core.Usagef("the log %s does not say whose it is: --accused", origin)
	}
	key, err := api.ResolveAccount(ctx, begin)
	if err == nil && !bytes.HasPrefix(key, prefix) {
		err = core.Exitf(core.ExitNotFound, "no account begins with %s", begin)
	}
	return key, err
}
