package ledgercmd

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger/light"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
	"github.com/shardy-network/orchestrator/mesh/verify"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// maxPetitionBytes limits the size of a petition file, which must fit in a transaction. A petition
// is a proposal together with the validators' approvals.
const maxPetitionBytes = 64 << 10

func ledgerValidators(a *core.App) *cobra.Command {
	var genesis string
	c := &cobra.Command{
		Use: "validators", Short: "List the validators, or change them with the approval of a quorum", Args: cobra.NoArgs,
		Long: "Without a subcommand, list the validators of the next block, and verify the list if a genesis is given.\n\n" +
			"To change the validators, write a proposal file with propose, have a quorum of the current validators sign it with\n" +
			"approve, and send it to the ledger with submit. Any account can submit it.",
		Example: "  shardy ledger validators",
		RunE: a.RunE(func(ctx context.Context, _ []string) error {
			return listValidators(ctx, a, genesis)
		}),
	}
	genesisFlag(c, &genesis)
	c.AddCommand(validatorsPropose(a), petitionApprove(a, "validators", isValidators), petitionSubmit(a, "validators", isValidators))
	return c
}

func listValidators(ctx context.Context, a *core.App, genesis string) error {
	api, err := a.Dial()
	if err != nil {
		return err
	}
	root, err := trustedGenesis(ctx, a, api, genesis)
	if err != nil {
		return err
	}
	h, err := verify.FetchValue(ctx, api, root, &operatorv1.GetProofRequest{Place: &operatorv1.GetProofRequest_Validators{Validators: true}})
	if err != nil {
		return err
	}
	set, ok := h.Value.(*ledgerv1.ValidatorSet)
	if !ok {
		return core.Exitf(core.ExitRefused, "%w: no validators", light.ErrMalformed)
	}
	if a.JSON {
		doc := core.MessageToMap(set.ProtoReflect())
		doc["height"] = h.Header.Height
		if h.Verification != nil {
			doc["verified"] = h.Verification
		}
		return a.PrintJSON(doc)
	}
	verified := "no: as reported by the orchestrator"
	if h.Verification != nil {
		verified = h.Verification.String()
	}
	n := len(set.Validators)
	err = a.PrintFields("version", set.Version, "quorum", fmt.Sprintf("%d of %d, tolerates %d faulty", light.Quorum(n), n, light.Faults(n)), "verified", verified)
	if err != nil {
		return err
	}
	return showValidators(a, set.Validators, core.ShortID)
}

func ledgerVoid(a *core.App) *cobra.Command {
	c := &cobra.Command{
		Use: "void", Short: "Refund a frozen penalty with the approval of a quorum of validators",
		Long: "A penalty is frozen (held by the ledger) during the appeal period, which is 86,400 blocks (a day or more) by default.\n" +
			"To void a penalty, write a proposal file with propose, have a quorum of the current validators sign it with approve,\n" +
			"and send it to the ledger with submit while the penalty is still frozen. Any account can submit it.",
	}
	c.AddCommand(voidPropose(a), petitionApprove(a, "void", isVoid), petitionSubmit(a, "void", isVoid))
	return c
}

func isValidators(p *operatorv1.Petition) bool { return p.GetValidators() != nil }

func isVoid(p *operatorv1.Petition) bool { return p.GetVoid() != nil }

func validatorsPropose(a *core.App) *cobra.Command {
	var add, remove []string
	var to, genesis string
	c := &cobra.Command{
		Use: "propose", Short: "Write a proposal to add or remove validators", Args: cobra.NoArgs,
		Long: "Write a proposal to add or remove validators. KEY is a public key in hex or base64, a key file or a data directory.\n" +
			"Adding a key that is already a validator replaces its entry. The new set must have either 1 or at least 4 validators,\n" +
			"each with the minimum validator stake.",
		Example: "  shardy ledger validators propose --add ./d@dora,/ip4/192.0.2.4/tcp/7430 --remove ./c -o change.pb",
		RunE: a.RunE(func(ctx context.Context, _ []string) error {
			body := new(ledgerv1.ValidatorChangeBody)
			for _, text := range add {
				v, err := parseValidator("--add", text)
				if err != nil {
					return err
				}
				body.Add = append(body.Add, v)
			}
			if len(add)+len(remove) == 0 {
				return core.Usagef("give --add or --remove")
			}
			api, err := a.Dial()
			if err != nil {
				return err
			}
			for _, text := range remove {
				key, err := api.ResolveAccount(ctx, text)
				if err != nil {
					return err
				}
				body.Remove = append(body.Remove, key)
			}
			status, err := fetchStatus(ctx, a, api, genesis)
			if err != nil {
				return err
			}
			body.Version = status.GetValidators().GetVersion() + 1
			encoded, err := proto.MarshalOptions{Deterministic: true}.Marshal(body)
			if err != nil {
				return err
			}
			return writePetition(ctx, a, to, &operatorv1.Petition{
				ChainId: status.ChainId, What: &operatorv1.Petition_Validators{Validators: &ledgerv1.ValidatorChange{Body: encoded}},
			})
		}),
	}
	c.Flags().StringArrayVar(&add, "add", nil, "validator to add, as KEY[@NAME[,MULTIADDR...]] (may be repeated)")
	c.Flags().StringArrayVar(&remove, "remove", nil, "key of a validator to remove (may be repeated)")
	core.OutputFlag(c, &to, "output", "o", "", "output file, or - for stdout")
	genesisFlag(c, &genesis)
	requireFlags(c, "output")
	return c
}

func voidPropose(a *core.App) *cobra.Command {
	var orchestrator, worker, job, to, genesis string
	c := &cobra.Command{
		Use: "propose", Short: "Write a proposal to void a penalty", Args: cobra.NoArgs,
		Example: "  shardy ledger void propose --orchestrator 9f3c8a51 --worker 77aa01b2 --job 01jd2h7k3m5n7p9r1t3v5x7z9b -o void.pb",
		RunE: a.RunE(func(ctx context.Context, _ []string) error {
			api, err := a.Dial()
			if err != nil {
				return err
			}
			body := &ledgerv1.SlashVoidBody{Job: job}
			if body.Orchestrator, err = api.ResolveAccount(ctx, orchestrator); err != nil {
				return err
			}
			if body.Worker, err = api.ResolveAccount(ctx, worker); err != nil {
				return err
			}
			status, err := fetchStatus(ctx, a, api, genesis)
			if err != nil {
				return err
			}
			encoded, err := proto.MarshalOptions{Deterministic: true}.Marshal(body)
			if err != nil {
				return err
			}
			return writePetition(ctx, a, to, &operatorv1.Petition{
				ChainId: status.ChainId, What: &operatorv1.Petition_Void{Void: &ledgerv1.SlashVoid{Body: encoded}},
			})
		}),
	}
	c.Flags().StringVar(&orchestrator, "orchestrator", "", "key of the orchestrator that requested the penalty")
	c.Flags().StringVar(&worker, "worker", "", "key of the penalised worker")
	c.Flags().StringVar(&job, "job", "", "ID of the job for which the worker was penalised")
	core.OutputFlag(c, &to, "output", "o", "", "output file, or - for stdout")
	genesisFlag(c, &genesis)
	requireFlags(c, "orchestrator", "worker", "job", "output")
	return c
}

func petitionApprove(a *core.App, noun string, isKind func(*operatorv1.Petition) bool) *cobra.Command {
	var key, to string
	c := &cobra.Command{
		Use: "approve FILE", Short: "Sign a proposal as a validator", Args: cobra.ExactArgs(1),
		Example: "  shardy ledger " + noun + " approve change.pb --key /var/lib/shardy --yes",
		RunE: a.RunE(func(ctx context.Context, args []string) error {
			if to == "" {
				to = args[0]
			}
			if err := submit.CheckOutput(to); err != nil {
				return err
			}
			// Reset the guard against overwriting input files, so that the signed petition may
			// replace the file from which it was read. RunE has already checked the output against
			// the other files that the flags name.
			a.Workspace().Files = submit.FileGuard{}
			p, err := readPetition(a, args[0], isKind)
			if err != nil {
				return err
			}
			private, err := core.LoadSigner(key)
			if err != nil {
				return err
			}
			if !a.JSON {
				logLines(a, petitionLines(p))
			}
			if err := a.Confirm("approve this as %x", core.PublicKey(private)); err != nil {
				return err
			}
			approve(p, private)
			return writePetition(ctx, a, to, p)
		}),
	}
	c.Flags().StringVar(&key, "key", "", "the approving validator's key file or data directory")
	core.OutputFlag(c, &to, "output", "o", "", "output file (default: overwrite FILE)")
	requireFlags(c, "key")
	return c
}

func petitionSubmit(a *core.App, noun string, isKind func(*operatorv1.Petition) bool) *cobra.Command {
	var s txFlags
	c := &cobra.Command{
		Use: "submit FILE", Short: "Submit a proposal that a quorum of validators has approved", Args: cobra.ExactArgs(1),
		Example: "  shardy ledger " + noun + " submit change.pb --key /var/lib/shardy",
		RunE: runAction(a, &s, func(_ context.Context, args []string) (*ledgerv1.Action, error) {
			p, err := readPetition(a, args[0], isKind)
			if err != nil {
				return nil, err
			}
			if _, approvals := signedText(p); len(approvals) == 0 {
				return nil, core.Usagef("%s has no approvals", args[0])
			}
			if r := p.GetRules(); r != nil {
				if !a.JSON {
					logLines(a, strings.Split(switchWarning, "\n"))
				}
				return &ledgerv1.Action{Kind: &ledgerv1.Action_RulesChange{RulesChange: r}}, nil
			}
			if v := p.GetVoid(); v != nil {
				return &ledgerv1.Action{Kind: &ledgerv1.Action_VoidSlash{VoidSlash: v}}, nil
			}
			return &ledgerv1.Action{Kind: &ledgerv1.Action_ValidatorSet{ValidatorSet: p.GetValidators()}}, nil
		}),
	}
	s.addFlags(c)
	return c
}

func logLines(a *core.App, lines []string) {
	for _, l := range lines {
		a.LogLine(l)
	}
}

// signedText returns the bytes that a validator signs to approve p, and the approvals collected so
// far.
func signedText(p *operatorv1.Petition) (text []byte, approvals []*ledgerv1.ValidatorSignature) {
	if v := p.GetVoid(); v != nil {
		return seal.VoidText(p.ChainId, v.Body), v.Approvals
	}
	if r := p.GetRules(); r != nil {
		return seal.RulesText(p.ChainId, r.Body), r.Approvals
	}
	return seal.ValidatorsText(p.GetChainId(), p.GetValidators().GetBody()), p.GetValidators().GetApprovals()
}

// approve signs p with key, replacing any earlier approval by the same key.
func approve(p *operatorv1.Petition, key ed25519.PrivateKey) {
	text, approvals := signedText(p)
	public := core.PublicKey(key)
	approvals = slices.DeleteFunc(approvals, func(s *ledgerv1.ValidatorSignature) bool { return bytes.Equal(s.GetValidator(), public) })
	approvals = append(approvals, &ledgerv1.ValidatorSignature{Validator: public, Signature: ed25519.Sign(key, text)})
	switch {
	case isVoid(p):
		p.GetVoid().Approvals = approvals
	case isRules(p):
		p.GetRules().Approvals = approvals
	default:
		p.GetValidators().Approvals = approvals
	}
}

// readPetition reads a petition and checks its kind. It rejects invalid signatures here, where the
// error can name the file and the validator.
func readPetition(a *core.App, file string, isKind func(*operatorv1.Petition) bool) (*operatorv1.Petition, error) {
	encoded, err := a.ReadBinary(file, maxPetitionBytes)
	if err != nil {
		return nil, err
	}
	p, err := parsePetition(encoded)
	switch {
	case err != nil:
		return nil, core.Exitf(core.ExitRefused, "%s: %w", file, err)
	case !isKind(p):
		return nil, core.Exitf(core.ExitRefused, "%s is a different kind of proposal: %s", file, petitionLines(p)[0])
	}
	return p, nil
}

func parsePetition(encoded []byte) (*operatorv1.Petition, error) {
	p := new(operatorv1.Petition)
	if err := proto.Unmarshal(encoded, p); err != nil || p.GetWhat() == nil || p.ChainId == "" {
		return nil, fmt.Errorf("not a proposal file")
	}
	var err error
	switch {
	case isVoid(p):
		err = proto.Unmarshal(p.GetVoid().GetBody(), new(ledgerv1.SlashVoidBody))
	case isRules(p):
		err = proto.Unmarshal(p.GetRules().GetBody(), new(ledgerv1.RulesChangeBody))
	default:
		err = proto.Unmarshal(p.GetValidators().GetBody(), new(ledgerv1.ValidatorChangeBody))
	}
	if err != nil {
		return nil, fmt.Errorf("not a proposal file: %w", err)
	}
	text, approvals := signedText(p)
	for _, s := range approvals {
		if !seal.Verify(s.GetValidator(), text, s.GetSignature()) {
			return nil, fmt.Errorf("the approval by %x has an invalid signature", s.GetValidator())
		}
	}
	return p, nil
}

// petitionLines describes the proposal in p and lists its approvals.
func petitionLines(p *operatorv1.Petition) (lines []string) {
	switch {
	case isVoid(p):
		b := new(ledgerv1.SlashVoidBody)
		_ = proto.Unmarshal(p.GetVoid().Body, b) // cannot fail: the body was parsed or built earlier
		lines = append(lines, fmt.Sprintf("on %s, void the penalty of %x for job %s of %x", p.ChainId, b.Worker, b.Job, b.Orchestrator))
	case isRules(p):
		b := new(ledgerv1.RulesChangeBody)
		_ = proto.Unmarshal(p.GetRules().Body, b) // cannot fail: the body was parsed or built earlier
		lines = append(lines, fmt.Sprintf("on %s, switch to version %d of the rules", p.ChainId, b.Version))
		lines = append(lines, strings.Split(switchWarning, "\n")...)
	default:
		b := new(ledgerv1.ValidatorChangeBody)
		_ = proto.Unmarshal(p.GetValidators().GetBody(), b) // cannot fail: the body was parsed or built earlier
		lines = append(lines, fmt.Sprintf("on %s, make version %d of the validators:", p.ChainId, b.Version))
		for _, v := range b.Add {
			lines = append(lines, strings.TrimRight(fmt.Sprintf("  add %x %s %s", v.Key, v.Name, strings.Join(v.Addresses, " ")), " "))
		}
		for _, key := range b.Remove {
			lines = append(lines, fmt.Sprintf("  remove %x", key))
		}
	}
	_, approvals := signedText(p)
	for _, s := range approvals {
		lines = append(lines, fmt.Sprintf("  approved by %x", s.Validator))
	}
	return lines
}

func writePetition(ctx context.Context, a *core.App, to string, p *operatorv1.Petition) error {
	encoded, err := proto.Marshal(p)
	if err != nil {
		return err
	}
	if err := a.Workspace().WriteOutput(ctx, to, encoded); err != nil || to == "-" {
		return err
	}
	_, approvals := signedText(p)
	if a.JSON {
		keys := []string{}
		for _, s := range approvals {
			keys = append(keys, core.Hex(s.Validator))
		}
		return a.PrintJSON(map[string]any{"file": to, "chain_id": p.ChainId, "asks": petitionLines(p), "approvals": keys})
	}
	return a.PrintLines(append(petitionLines(p), fmt.Sprintf("written to %s, %s", to, phrase.Count(len(approvals), "approval")))...)
}
