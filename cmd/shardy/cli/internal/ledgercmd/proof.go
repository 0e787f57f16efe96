package ledgercmd

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/mesh/verify"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// maxProofFile limits the size of a proof file, in bytes. It is generous because a proof may
// contain many validator changes, each of which may list all validators.
const maxProofFile = 64 << 20

// describeEntry names the state entry that r selects.
func describeEntry(r *operatorv1.GetProofRequest) string {
	switch p := r.GetPlace().(type) {
	case *operatorv1.GetProofRequest_Account:
		return fmt.Sprintf("account %x", p.Account)
	case *operatorv1.GetProofRequest_Validators:
		return "validators of the next block"
	case *operatorv1.GetProofRequest_Anchor:
		return fmt.Sprintf("anchored log of %x", p.Anchor)
	case *operatorv1.GetProofRequest_Settled:
		return fmt.Sprintf("settled job %s of %x", p.Settled.GetJob(), p.Settled.GetOrchestrator())
	case *operatorv1.GetProofRequest_Escrow:
		return fmt.Sprintf("escrow of %x for job %s", p.Escrow.GetOrchestrator(), p.Escrow.GetJob())
	case *operatorv1.GetProofRequest_Supply:
		return "supply"
	case *operatorv1.GetProofRequest_Params:
		return "parameters"
	case *operatorv1.GetProofRequest_Penalty:
		return fmt.Sprintf("penalty of %x for job %s of %x",
			p.Penalty.GetWorker(), p.Penalty.GetJob(), p.Penalty.GetOrchestrator())
	}
	return "unknown entry"
}

// proofFlags holds the flags of "ledger proof".
type proofFlags struct {
	validators, supply, params       bool
	anchor, settled, escrow, penalty string
	to, check, genesis               string
}

func ledgerProof(a *core.App) *cobra.Command {
	var f proofFlags
	c := &cobra.Command{
		Use:   "proof [KEY]",
		Short: "Write or check a proof of an account or another entry of the ledger's state",
		Args:  cobra.MaximumNArgs(1),
		Long: "Write a proof that anyone who has the genesis can verify offline with --check. It contains the block header, the\n" +
			"validators' signatures, the Merkle path to the entry, and the changes of the validator set since the genesis.\n\n" +
			"Select exactly one entry: an account by its KEY, or another entry with one of the flags. If the entry does not exist,\n" +
			"the proof shows its absence.",
		Example: "  shardy ledger proof 9f3c8a51 -o account.proof --genesis lab.genesis\n" +
			"  shardy ledger proof --settled 9f3c8a51/01jd2h7k3m5n7p9r1t3v5x7z9b -o job.proof\n" +
			"  shardy ledger proof --check account.proof --genesis lab.genesis",
		RunE: a.RunE(func(ctx context.Context, args []string) error {
			if f.check != "" {
				return checkProofFile(a, args, f)
			}
			return writeProof(ctx, a, args, f)
		}),
	}
	fl := c.Flags()
	fl.BoolVar(&f.validators, "validators", false, "prove the validator set of the next block")
	fl.BoolVar(&f.supply, "supply", false, "prove the money supply and its breakdown")
	fl.BoolVar(&f.params, "params", false, "prove the ledger's parameters")
	fl.StringVar(&f.anchor, "anchor", "", "prove the latest anchored log checkpoint of the orchestrator with this key")
	fl.StringVar(&f.settled, "settled", "", "prove the settlement of a job, given as ORCHESTRATOR/JOB")
	fl.StringVar(&f.escrow, "escrow", "", "prove the escrow of a job, given as ORCHESTRATOR/JOB")
	fl.StringVar(&f.penalty, "penalty", "",
		"prove a penalty that is frozen (held until its appeal period ends), given as ORCHESTRATOR/WORKER/JOB")
	core.OutputFlag(c, &f.to, "output", "o", "-", "output file, or - for stdout")
	fl.StringVar(&f.check, "check", "", "verify this proof file offline; requires --genesis FILE")
	genesisFlag(c, &f.genesis)
	cmdline.GroupFlags(c, cmdline.CommonGroup, "output", "check", "genesis")
	cmdline.GroupFlags(c, "Subject", "validators", "supply", "params", "anchor", "settled", "escrow", "penalty")
	return c
}

// request returns the proof request for the one state entry that the arguments and flags select.
func (f proofFlags) request(ctx context.Context, api *core.Client, args []string) (*operatorv1.GetProofRequest, error) {
	var found []*operatorv1.GetProofRequest
	add := func(p *operatorv1.GetProofRequest, err error) error {
		found = append(found, p)
		return err
	}
	var err error
	if len(args) > 0 {
		var key []byte
		key, err = api.ResolveAccount(ctx, args[0])
		err = add(verify.AccountRequest(key), err)
	}
	if f.anchor != "" && err == nil {
		var key []byte
		key, err = api.ResolveAccount(ctx, f.anchor)
		err = add(&operatorv1.GetProofRequest{Place: &operatorv1.GetProofRequest_Anchor{Anchor: key}}, err)
	}
	if f.settled != "" && err == nil {
		var at *operatorv1.JobPlace
		at, err = parseJobRef(ctx, api, "settled", f.settled)
		err = add(&operatorv1.GetProofRequest{Place: &operatorv1.GetProofRequest_Settled{Settled: at}}, err)
	}
	if f.escrow != "" && err == nil {
		var at *operatorv1.JobPlace
		at, err = parseJobRef(ctx, api, "escrow", f.escrow)
		err = add(&operatorv1.GetProofRequest{Place: &operatorv1.GetProofRequest_Escrow{Escrow: at}}, err)
	}
	if f.penalty != "" && err == nil {
		var at *operatorv1.PenaltyPlace
		at, err = parsePenaltyRef(ctx, api, f.penalty)
		err = add(&operatorv1.GetProofRequest{Place: &operatorv1.GetProofRequest_Penalty{Penalty: at}}, err)
	}
	if err != nil {
		return nil, err
	}
	if f.validators {
		found = append(found, &operatorv1.GetProofRequest{Place: &operatorv1.GetProofRequest_Validators{Validators: true}})
	}
	if f.supply {
		found = append(found, &operatorv1.GetProofRequest{Place: &operatorv1.GetProofRequest_Supply{Supply: true}})
	}
	if f.params {
		found = append(found, &operatorv1.GetProofRequest{Place: &operatorv1.GetProofRequest_Params{Params: true}})
	}
	if len(found) != 1 {
		return nil, core.Usagef("select exactly one entry to prove: a KEY, or one of --validators, --supply, --params, --anchor, --settled, --escrow, --penalty")
	}
	return found[0], nil
}

func parseJobRef(ctx context.Context, c *core.Client, flag, text string) (*operatorv1.JobPlace, error) {
	orchestrator, job, ok := strings.Cut(text, "/")
	if !ok || job == "" {
		return nil, core.Usagef("--%s %q: want ORCHESTRATOR/JOB", flag, text)
	}
	key, err := c.ResolveAccount(ctx, orchestrator)
	return &operatorv1.JobPlace{Orchestrator: key, Job: job}, err
}

func parsePenaltyRef(ctx context.Context, c *core.Client, text string) (*operatorv1.PenaltyPlace, error) {
	parts := strings.SplitN(text, "/", 3)
	if len(parts) != 3 || parts[2] == "" {
		return nil, core.Usagef("--penalty %q: want ORCHESTRATOR/WORKER/JOB", text)
	}
	orchestrator, err := c.ResolveAccount(ctx, parts[0])
	if err != nil {
		return nil, err
	}
	worker, err := c.ResolveAccount(ctx, parts[1])
	return &operatorv1.PenaltyPlace{Orchestrator: orchestrator, Worker: worker, Job: parts[2]}, err
}

func writeProof(ctx context.Context, a *core.App, args []string, f proofFlags) error {
	if f.to == "-" && core.IsTerminal(a.Out) {
		return core.Usagef("refusing to write a binary proof to the terminal: use -o FILE")
	}
	api, err := a.Dial()
	if err != nil {
		return err
	}
	root, trusted, err := trustedOrFetchedGenesis(ctx, a, api, f.genesis)
	if err != nil {
		return err
	}
	req, err := f.request(ctx, api, args)
	if err != nil {
		return err
	}
	file, err := verify.FetchProof(ctx, api, root, req)
	if err != nil {
		return err
	}
	h, err := verify.CheckProof(root, file)
	if err != nil {
		return verify.ClassifyError(err)
	}
	encoded, err := proto.Marshal(file)
	if err != nil {
		return err
	}
	if err := a.Workspace().WriteOutput(ctx, f.to, encoded); err != nil || f.to == "-" {
		return err
	}
	if !trusted {
		a.Logf("the genesis %x came from the orchestrator: check the proof against a genesis that you trust", root.Hash)
	}
	return showProof(a, f.to, len(encoded), file, h)
}

func checkProofFile(a *core.App, args []string, f proofFlags) error {
	switch {
	case len(args) > 0:
		return core.Usagef("--check takes no KEY: the proof identifies its entry")
	case f.genesis == "" || core.IsHex32(f.genesis):
		return core.Usagef("--check requires --genesis FILE")
	}
	root, err := readGenesisFile(a, f.genesis)
	if err != nil {
		return err
	}
	encoded, err := a.ReadBinary(f.check, maxProofFile)
	if err != nil {
		return err
	}
	file := new(operatorv1.ProofFile)
	if err := proto.Unmarshal(encoded, file); err != nil {
		return core.Exitf(core.ExitRefused, "%s is not a proof file: %w", f.check, err)
	}
	h, err := verify.CheckProof(root, file)
	if err != nil {
		return core.Exitf(core.ExitRefused, "%s failed verification: %w", f.check, err)
	}
	return showProof(a, f.check, len(encoded), file, h)
}

// showProof prints the state entry that a verified proof establishes.
func showProof(a *core.App, name string, size int, file *operatorv1.ProofFile, h verify.StateValue) error {
	if a.JSON {
		doc := map[string]any{
			"file":     name,
			"bytes":    size,
			"place":    core.MessageToMap(file.Place.ProtoReflect()),
			"known":    h.Value != nil,
			"verified": h.Verification,
			"state":    core.Hex(h.Header.State),
			"time_us":  h.Header.TimeUs,
			"changes":  len(file.Changes),
		}
		if h.Value != nil {
			doc["value"] = core.MessageToMap(h.Value.ProtoReflect())
		}
		return a.PrintJSON(doc)
	}
	pairs := []any{"proven", describeEntry(file.Place)}
	if h.Value == nil {
		pairs = append(pairs, "state", "no such entry")
	} else {
		pairs = append(pairs, valueFields(h.Value)...)
	}
	pairs = append(pairs, "after block",
		fmt.Sprintf("%d, %s", h.Header.Height, core.FormatTime(h.Header.TimeUs)), "verified", h.Verification,
		"file", fmt.Sprintf("%s, %s", name, core.FormatBytes(uint64(size))))
	return a.PrintFields(pairs...)
}

// valueFields formats a state entry as name-value pairs for PrintFields.
func valueFields(m proto.Message) []any {
	switch v := m.(type) {
	case *ledgerv1.Account:
		return accountFields(v)
	case *ledgerv1.ValidatorSet:
		pairs := []any{"version", v.Version}
		for _, m := range v.Validators {
			pairs = append(pairs, "validator", strings.TrimSpace(core.Hex(m.Key)+" "+m.Name))
		}
		return pairs
	case *ledgerv1.Anchor:
		return []any{"log", v.Origin, "size", v.Size, "root", core.Hex(v.Root), "anchored at", v.Height, "restored from", v.Predecessor}
	case *ledgerv1.Settled:
		return []any{"checksum", core.Hex(v.Checksum), "settled at", v.Height}
	case *ledgerv1.Escrow:
		refund := ""
		if v.RefundAt > 0 {
			refund = fmt.Sprintf("at height %d", v.RefundAt)
		}
		return []any{"amount", core.FormatMoney(v.Amount), "opened at", v.Opened, "refund", refund}
	case *ledgerv1.Supply:
		return []any{
			"total", core.FormatMoney(v.Total), "balances", core.FormatMoney(v.Balances), "stakes",
			core.FormatMoney(v.Stakes), "escrows", core.FormatMoney(v.Escrows),
			"frozen", core.FormatMoney(v.Penalties), "treasury", core.FormatMoney(v.Treasury), "burned",
			core.FormatMoney(v.Burned),
		}
	case *ledgerv1.Params:
		return paramFields(v)
	case *ledgerv1.Penalty:
		return []any{
			"amount", core.FormatMoney(v.Amount), "due at", v.Due, "to",
			fmt.Sprintf("%d workers with the correct result", len(v.Beneficiaries)),
		}
	}
	return nil
}
