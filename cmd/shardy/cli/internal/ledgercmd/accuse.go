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
	"github.com/shardy-network/orchestrator/mesh/verify"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

func ledgerAccuse(a *core.App) *cobra.Command {
	var s txFlags
	var files []string
	var accused, fork string
	c := &cobra.Command{
		Use: "accuse", Short: "Report an orchestrator that signed conflicting logs, or validators that signed conflicting blocks", Args: cobra.NoArgs,
		Long: "Submit evidence of equivocation to the ledger. The offender loses part of its stake and is permanently barred from\n" +
			"being a validator.\n\n" +
			"With --checkpoint, given twice, submit two checkpoints of the same log that its orchestrator signed and that have the\n" +
			"same size but different roots. They can come from any source: the orchestrator's own tree, a proof or another user.\n\n" +
			"With --fork, submit the output of ledger verify --at --json. This accuses the validators that voted for two different\n" +
			"blocks at the same height and view.",
		Example: "  shardy ledger accuse --checkpoint mine.checkpoint --checkpoint theirs.checkpoint --key worker.key\n" +
			"  shardy ledger accuse --fork fork.json --key worker.key",
		RunE: a.RunE(func(ctx context.Context, _ []string) error {
			switch {
			case fork != "" && len(files) == 0:
				return accuseValidators(ctx, a, &s, fork)
			case fork == "" && len(files) == 2:
				return accuseLog(ctx, a, &s, files, accused)
			}
			return core.Usagef("give either --checkpoint A --checkpoint B, or --fork FILE")
		}),
	}
	s.addFlags(c)
	c.Flags().StringArrayVar(&files, "checkpoint", nil, "file with a signed checkpoint (give it twice)")
	c.Flags().StringVar(&accused, "accused", "", "public key of the accused orchestrator (default: looked up from the key prefix in the checkpoints' first line)")
	c.Flags().StringVar(&fork, "fork", "", "file with the output of ledger verify --at --json")
	return c
}

// accuseLog submits two conflicting checkpoints as evidence against the orchestrator that signed
// them.
func accuseLog(ctx context.Context, a *core.App, s *txFlags, files []string, accusedFlag string) error {
	pair := make([][]byte, 2)
	for i, file := range files {
		var err error
		if pair[i], err = core.ReadSigned(file, ledger.MaxNoteBytes); err != nil {
			return err
		}
	}
	origin, err := verify.CheckConflictingCheckpoints(pair[0], pair[1])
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
	if err := a.Confirm("accuse %x of signing two conflicting logs", accused); err != nil {
		return err
	}
	return sendTransaction(ctx, a, s, verify.EquivocationAction(&ledgerv1.Equivocation{
		Kind: &ledgerv1.Equivocation_Checkpoints{Checkpoints: &ledgerv1.CheckpointPair{Orchestrator: accused, First: pair[0], Second: pair[1]}},
	}))
}

// maxForkFileBytes limits the size of the --fork file.
const maxForkFileBytes = 1 << 20

// accuseValidators accuses every validator that signed both sides of a fork. Each accusation is a
// separate transaction, so that one that fails, because its validator was already punished, does
// not void the others.
func accuseValidators(ctx context.Context, a *core.App, s *txFlags, file string) error {
	data, err := a.Workspace().ReadInput(file, maxForkFileBytes)
	if err != nil {
		return err
	}
	pairs, err := verify.ConflictingVotes(data)
	if err != nil {
		return core.Exitf(core.ExitRefused, "%s: %w", file, err)
	}
	for _, p := range pairs {
		if err := a.Confirm("accuse %x of signing two blocks at height %d", p.Validator, p.First.Height); err != nil {
			return err
		}
	}
	var errs []error
	for _, p := range pairs {
		errs = append(errs, sendTransaction(ctx, a, s, verify.EquivocationAction(&ledgerv1.Equivocation{Kind: &ledgerv1.Equivocation_Votes{Votes: p}})))
	}
	return cmp.Or(errs...)
}

// resolveAccused returns the key of the orchestrator that owns a log. given is the value of
// --accused. If it is empty, the account is looked up by the key prefix in origin, the first line
// of the log's checkpoints.
func resolveAccused(ctx context.Context, a *core.App, given, origin string) ([]byte, error) {
	api, err := a.Dial()
	if err != nil {
		return nil, err
	}
	if given != "" {
		return api.ResolveAccount(ctx, given)
	}
	begin, ok := strings.CutPrefix(origin, "shardy/")
	begin, _, _ = strings.Cut(begin, "/") // A second origin and a restored log have a suffix.
	prefix, err := hex.DecodeString(begin)
	if !ok || err != nil || len(prefix) != 8 {
		return nil, core.Usagef("the origin %s does not identify an orchestrator: use --accused", origin)
	}
	key, err := api.ResolveAccount(ctx, begin)
	if err == nil && !bytes.HasPrefix(key, prefix) {
		err = core.Exitf(core.ExitNotFound, "no account key starts with %s", begin)
	}
	return key, err
}
