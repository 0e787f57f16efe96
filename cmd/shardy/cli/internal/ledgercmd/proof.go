package ledgercmd

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/cmd/shardy/internal/ledgerverify"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// maxProofFile bounds a file of a proof: a change of the validators may carry all of them, and there may be many.
const maxProofFile = 64 << 20

// placeText says what a proof is about.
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
		return "rules"
	case *operatorv1.GetProofRequest_Penalty:
		return fmt.Sprintf("penalty of %x for job %s of %x", p.Penalty.GetWorker(), p.Penalty.GetJob(), p.Penalty.GetOrchestrator())
	}
	return "nothing"
}

// proofFlags say of what a proof is wanted.
type proofFlags struct {
	validators, supply, params       bool
	anchor, settled, escrow, penalty string
	to, check, genesis               string
}

func ledgerProof(a *core.App) *cobra.Command {
	var f proofFlags
	c := &cobra.Command{
		Use: "proof [KEY]", Short: "Prove an account, or another part of the state, to somebody who has only the genesis", Args: cobra.MaximumNArgs(1),
		Long: "Proof writes a file with all that it takes: the block's header, the validators' signatures under it, the way to\n" +
			"the place in its state, and how the validators of genesis became those who signed. --check verifies it offline.\n" +
			"Without a KEY and without a flag that names something else it proves nothing. What is not there is proven not to be.",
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
	fl.BoolVar(&f.validators, "validators", false, "prove who agrees on the next block")
	fl.BoolVar(&f.supply, "supply", false, "prove where all the money is")
	fl.BoolVar(&f.params, "params", false, "prove the rules")
	fl.StringVar(&f.anchor, "anchor", "", "prove the last log checkpoint of an orchestrator: KEY")
	fl.StringVar(&f.settled, "settled", "", "prove what a job was settled with: ORCHESTRATOR/JOB")
	fl.StringVar(&f.escrow, "escrow", "", "prove what is locked for a job: ORCHESTRATOR/JOB")
	fl.StringVar(&f.penalty, "penalty", "", "prove a penalty that is frozen: ORCHESTRATOR/WORKER/JOB")
	core.OutputFlag(c, &f.to, "output", "o", "-", "file to write, - for stdout")
	fl.StringVar(&f.check, "check", "", "check a proof offline; needs --genesis FILE")
	genesisFlag(c, &f.genesis)
	return c
}

// place is the one thing that the arguments name.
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
		err = add(ledgerverify.AccountRequest(key), err)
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
		return nil, core.Usagef("want one thing to prove: a KEY, or one of --validators, --supply, --params, --anchor, --settled, --escrow, --penalty")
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
		return core.Usagef("a proof is not text: -o FILE")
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
	file, err := ledgerverify.FetchProof(ctx, api, root, req)
	if err != nil {
		return err
	}
	h, err := ledgerverify.CheckProof(root, file)
	if err != nil {
		return ledgerverify.ClassifyError(err)
	}
	encoded, err := proto.Marshal(file)
	if err != nil {
		return err
	}
	if err := a.WriteOutput(ctx, f.to, encoded); err != nil || f.to == "-" {
		return err
	}
	if !trusted {
		a.Logf("the genesis %x is what the orchestrator says: whoever checks the proof needs one that they trust", root.Hash)
	}
	return showProof(a, f.to, len(encoded), file, h)
}

func checkProofFile(a *core.App, args []string, f proofFlags) error {
	switch {
	case len(args) > 0:
		return core.Usagef("--check takes no KEY: the proof says what it is about")
	case f.genesis == "" || core.IsHex32(f.genesis):
		return core.Usagef("--check needs --genesis FILE")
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
		return core.Exitf(core.ExitRefused, "%s is no proof: %w", f.check, err)
	}
	h, err := ledgerverify.CheckProof(root, file)
	if err != nil {
		return core.Exitf(core.ExitRefused, "%s does not hold: %w", f.check, err)
	}
	return showProof(a, f.check, len(encoded), file, h)
}

// showProof says what a proof shows.
func showProof(a *core.App, name string, size int, file *operatorv1.ProofFile, h ledgerverify.StateValue) error {
	if a.JSON {
		doc := map[string]any{
			"file": name, "bytes": size, "place": core.MessageToMap(file.Place.ProtoReflect()), "known": h.Value != nil,
			"verified": h.Verification, "state": core.Hex(h.Header.State), "time_us": h.Header.TimeUs, "changes": len(file.Changes),
		}
		if h.Value != nil {
			doc["value"] = core.MessageToMap(h.Value.ProtoReflect())
		}
		return a.PrintJSON(doc)
	}
	pairs := []any{"proven", describeEntry(file.Place)}
	if h.Value == nil {
		pairs = append(pairs, "state", "there is no such thing")
	} else {
		pairs = append(pairs, valueFields(h.Value)...)
	}
	pairs = append(pairs, "after block", fmt.Sprintf("%d, %s", h.Header.Height, core.FormatTime(h.Header.TimeUs)), "verified", h.Verification,
		"file", fmt.Sprintf("%s, %s", name, core.FormatBytes(uint64(size))))
	return a.PrintFields(pairs...)
}

// valueFacts are what lies in the state, for people.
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
		return []any{"log", v.Origin, "size", v.Size, "root", core.Hex(v.Root), "anchored at", v.Height}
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
			"total", core.FormatMoney(v.Total), "balances", core.FormatMoney(v.Balances), "stakes", core.FormatMoney(v.Stakes), "escrows", core.FormatMoney(v.Escrows),
			"frozen", core.FormatMoney(v.Penalties), "treasury", core.FormatMoney(v.Treasury), "burned", core.FormatMoney(v.Burned),
		}
	case *ledgerv1.Params:
		return paramFields(v)
	case *ledgerv1.Penalty:
		return []any{"amount", core.FormatMoney(v.Amount), "due at", v.Due, "to", fmt.Sprintf("%d who were right", len(v.Beneficiaries))}
	}
	return nil
}
