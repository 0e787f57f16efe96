package ledgercmd

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/ledger/light"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/logcmd"
	"github.com/shardy-network/orchestrator/cmd/shardy/orchestrator/identity"
	"github.com/shardy-network/orchestrator/gateway/written"
	"github.com/shardy-network/orchestrator/mesh"
	"github.com/shardy-network/orchestrator/mesh/verify"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// GenesisCommand returns the "shardy genesis" command.
func GenesisCommand(a *core.App) *cobra.Command {
	c := &cobra.Command{Use: "genesis", Short: "Create and inspect the genesis file of a ledger"}
	c.AddCommand(genesisCreate(a), genesisContinue(a), genesisShow(a), genesisKey(a))
	return c
}

// genesisFlags holds the flags of "genesis create".
type genesisFlags struct {
	chain, time, to             string
	validators, endowed, params []string
	rules                       uint32
}

func genesisCreate(a *core.App) *cobra.Command {
	var f genesisFlags
	c := &cobra.Command{
		Use: "create", Short: "Create the genesis file for a new ledger", Args: cobra.NoArgs,
		Long: "Create a genesis file. It defines the chain's name, its parameters, the initial balances, and the validators of the\n" +
			"first block (either 1, or at least 4). All orchestrators of a ledger must start with the same file.\n\n" +
			"KEY is a public key in hex or base64, a key file, or an orchestrator's data directory (shardy genesis key creates\n" +
			"its key).\n\n" +
			core.AmountHelp + "\n\n" +
			"--param sets a field of shardy.ledger.v1.Params to a raw value: amounts are in micro-units, fractions in millionths.",
		Example: "  shardy genesis create --chain lab --validator ./a@anna --endow ./a=100000,20000 --endow ./worker.key=50 -o lab.genesis",
		RunE: a.RunE(func(ctx context.Context, _ []string) error {
			g, err := f.genesis(time.Now())
			if err != nil {
				return err
			}
			encoded, err := proto.MarshalOptions{Deterministic: true}.Marshal(g)
			if err != nil {
				return err
			}
			root, err := verify.ParseGenesis(encoded)
			if err != nil {
				return core.Usagef("%w%s", err, stakeHint(g))
			}
			if err := a.Workspace().WriteOutput(ctx, f.to, encoded); err != nil || f.to == "-" {
				return err
			}
			if a.JSON {
				return a.PrintJSON(map[string]any{"file": f.to, "chain_id": g.ChainId, "hash": core.Hex(root.Hash[:]), "bytes": len(encoded)})
			}
			return a.PrintFields("file", f.to, "chain", g.ChainId, "hash", core.Hex(root.Hash[:]),
				"validators", len(g.Validators), "money", core.FormatMoney(root.State.Supply().Total))
		}),
	}
	fl := c.Flags()
	fl.StringVar(&f.chain, "chain", "", "name of the chain: 1 to 32 characters from a-z, 0-9 and -")
	fl.StringArrayVar(&f.validators, "validator", nil, "initial validator, as KEY[@NAME[,MULTIADDR...]] (may be repeated)")
	fl.StringArrayVar(&f.endowed, "endow", nil, "initial account, as KEY=BALANCE[,STAKE] in units (may be repeated)")
	fl.StringArrayVar(&f.params, "param", nil, "override a ledger parameter, as NAME=VALUE (may be repeated)")
	fl.Uint32Var(&f.rules, "rules", uint32(ledger.LatestRules), "version of the ledger's rules; use 1 if orchestrators of earlier releases take part")
	fl.StringVar(&f.time, "time", "", "start time of the chain, for example 2026-01-31T18:00:00Z (default: now)")
	core.OutputFlag(c, &f.to, "output", "o", "", "output file, or - for stdout")
	requireFlags(c, "chain", "validator", "endow", "output")
	return c
}

// requireFlags marks flags of c as required.
func requireFlags(c *cobra.Command, flags ...string) {
	for _, name := range flags {
		if err := c.MarkFlagRequired(name); err != nil {
			panic(err) // c has no such flag
		}
	}
}

// genesis builds a genesis document from the flags. It does not validate the result.
func (f genesisFlags) genesis(now time.Time) (*ledgerv1.Genesis, error) {
	g := &ledgerv1.Genesis{ChainId: f.chain, TimeUs: now.UnixMicro(), Params: ledger.DefaultParams()}
	if f.time != "" {
		at, err := time.Parse(time.RFC3339, f.time)
		if err != nil {
			return nil, core.Usagef("--time %q: want a time like 2026-01-31T18:00:00Z", f.time)
		}
		g.TimeUs = at.UnixMicro()
	}
	for _, text := range f.validators {
		v, err := parseValidator("--validator", text)
		if err != nil {
			return nil, err
		}
		g.Validators = append(g.Validators, v)
	}
	for _, text := range f.endowed {
		e, err := parseEndowment(text)
		if err != nil {
			return nil, err
		}
		g.Endowments = append(g.Endowments, e)
	}
	for _, text := range f.params {
		if err := setParam(g.Params, text); err != nil {
			return nil, err
		}
	}
	rules := ledger.Rules(f.rules)
	if rules < ledger.RulesPerJob || rules > ledger.LatestRules {
		return nil, core.Usagef("--rules %d: want a version from 1 to %d", rules, ledger.LatestRules)
	}
	ledger.SetRules(g, rules)
	return g, nil
}

// stakeHint returns a hint to append to an error if a validator has less than the minimum stake,
// and "" otherwise.
func stakeHint(g *ledgerv1.Genesis) string {
	for _, v := range g.Validators {
		i := slices.IndexFunc(g.Endowments, func(e *ledgerv1.Endowment) bool { return string(e.Key) == string(v.Key) })
		if i < 0 || g.Endowments[i].Stake < g.Params.MinValidatorStake {
			return fmt.Sprintf(" (give each validator a stake with --endow KEY=BALANCE,%s)", core.FormatUnits(g.Params.MinValidatorStake))
		}
	}
	return ""
}

// parseValidator parses KEY[@NAME[,MULTIADDR...]].
func parseValidator(flag, text string) (*ledgerv1.Validator, error) {
	keyText, addresses, _ := strings.Cut(text, ",")
	name := ""
	if i := strings.LastIndexByte(keyText, '@'); i >= 0 {
		keyText, name = keyText[:i], keyText[i+1:]
	}
	key, err := core.LoadPublicKey(flag, keyText)
	if err != nil {
		return nil, err
	}
	v := &ledgerv1.Validator{Key: key, Name: name}
	if addresses != "" {
		v.Addresses = strings.Split(addresses, ",")
	}
	id, err := mesh.PeerOf(key)
	if err != nil {
		return nil, core.Usagef("%s %q: %w", flag, text, err)
	}
	v.Peer = []byte(id)
	for _, at := range v.Addresses {
		if _, err := mesh.AddrInfos([]string{at + "/p2p/" + id.String()}); err != nil {
			return nil, core.Usagef("%s: address %q: %w", flag, at, err)
		}
	}
	return v, nil
}

// parseEndowment parses KEY=BALANCE[,STAKE]. It splits at the last equals sign, because a base64
// key also ends in one.
func parseEndowment(text string) (*ledgerv1.Endowment, error) {
	i := strings.LastIndexByte(text, '=')
	if i < 0 {
		return nil, core.Usagef("--endow %q: want KEY=BALANCE[,STAKE]", text)
	}
	key, err := core.LoadPublicKey("--endow", text[:i])
	if err != nil {
		return nil, err
	}
	e := &ledgerv1.Endowment{Key: key}
	balance, stake, staked := strings.Cut(text[i+1:], ",")
	plain, grouped := written.Thousands(text[i+1:])
	switch {
	case strings.Contains(stake, ","):
		return nil, core.Usagef("--endow %q: want BALANCE[,STAKE] without thousands separators", text)
	case staked && grouped && stake[0] == '0':
		return nil, core.Usagef("--endow %q: thousands separators are not allowed: write %s", text, plain)
	case staked && grouped:
		return nil, core.Usagef("--endow %q is ambiguous: write %s, or %s.0,%s for a stake of %s", text, plain, balance, stake, stake)
	}
	if e.Balance, err = core.ParseAmount("--endow", balance); err != nil || !staked {
		return e, err
	}
	e.Stake, err = core.ParseAmount("--endow", stake)
	return e, err
}

// setParam parses NAME=VALUE and sets that field of p.
func setParam(p *ledgerv1.Params, text string) error {
	key, value, ok := strings.Cut(text, "=")
	m := p.ProtoReflect()
	fields := m.Descriptor().Fields()
	f := fields.ByName(protoreflect.Name(key))
	if !ok || f == nil {
		names := make([]string, fields.Len())
		for i := range names {
			names[i] = string(fields.Get(i).Name())
		}
		return core.Usagef("--param %q: want NAME=VALUE, where NAME is one of %s", text, strings.Join(names, ", "))
	}
	if f.Kind() == protoreflect.BoolKind {
		on, err := strconv.ParseBool(value)
		if err != nil {
			return core.Usagef("--param %s: %q is not true or false", key, value)
		}
		m.Set(f, protoreflect.ValueOfBool(on))
		return nil
	}
	n, err := strconv.ParseUint(value, 10, 64)
	if err != nil {
		return core.Usagef("--param %s: %q is not a non-negative integer", key, value)
	}
	m.Set(f, protoreflect.ValueOfUint64(n))
	return nil
}

func genesisShow(a *core.App) *cobra.Command {
	return &cobra.Command{
		Use: "show FILE", Short: "Show the contents and the hash of a genesis file", Args: cobra.ExactArgs(1),
		Example: "  shardy genesis show lab.genesis",
		RunE: a.RunE(func(_ context.Context, args []string) error {
			encoded, err := a.ReadBinary(args[0], light.MaxGenesisFileBytes)
			if err != nil {
				return err
			}
			root, err := verify.ParseGenesis(encoded)
			if err != nil {
				return core.Exitf(core.ExitRefused, "%s: %w", args[0], err)
			}
			if a.JSON {
				shown := proto.CloneOf(root.Document)
				shown.Endowments = ledger.Endowments(shown)
				shown.Predecessor = nil
				doc := core.MessageToMap(shown.ProtoReflect())
				if p := root.Document.Predecessor; p != nil {
					doc["predecessor"] = describePredecessor(p)
				}
				doc["rules"] = root.State.Rules()
				doc["hash"], doc["supply"] = core.Hex(root.Hash[:]), root.State.Supply().Total
				return a.PrintJSON(doc)
			}
			return showGenesis(a, root)
		}),
	}
}

func showGenesis(a *core.App, root *verify.Genesis) error {
	g := root.Document
	pairs := []any{
		"chain", g.ChainId, "hash", core.Hex(root.Hash[:]), "begins", core.FormatTime(g.TimeUs), "money", core.FormatMoney(root.State.Supply().Total),
		"rules", fmt.Sprintf("version %d", root.State.Rules()), "continues", describePredecessor(g.Predecessor).String(),
	}
	err := a.PrintFields(append(pairs, paramFields(g.Params)...)...)
	if err != nil {
		return err
	}
	names := map[string]string{}
	for _, v := range g.Validators {
		names[string(v.Key)] = v.Name
	}
	if err := showValidators(a, g.Validators, core.Hex); err != nil {
		return err
	}
	a.PrintBlankLine()
	return a.PrintTable("ACCOUNT BALANCE STAKE VALIDATOR", func(row func(...any)) {
		accounts := ledger.Endowments(g)
		if g.Predecessor != nil {
			for c := range root.State.Accounts() {
				accounts = append(accounts, &ledgerv1.Endowment{Key: c.Key, Balance: c.Balance, Stake: c.Stake})
			}
		}
		for _, e := range accounts {
			name, validator := names[string(e.Key)]
			if validator && name == "" {
				name = "yes"
			}
			row(core.Hex(e.Key), core.FormatUnits(e.Balance), core.FormatUnits(e.Stake), name)
		}
	})
}

// paramFields formats the ledger's parameters as name-value pairs for PrintFields.
func paramFields(p *ledgerv1.Params) []any {
	basis := "if the referee confirms it"
	if p.GetSlashOnQuorum() {
		basis = "if it is outvoted by a margin of two"
	}
	return []any{
		"fee", core.FormatMoney(p.GetFee()), "validator stake", core.FormatMoney(p.GetMinValidatorStake()),
		"wrong result", fmt.Sprintf("costs %s of the stake, %s", core.FormatPercent(p.GetSlashWrongPpm()), basis),
		"equivocation", "costs " + core.FormatPercent(p.GetSlashEquivocationPpm()) + " of the stake",
		"blocks", fmt.Sprintf("%d window, %d unbonding, %d evidence, %d claim, %d appeal, %d jail",
			p.GetWindowBlocks(), p.GetUnbondingBlocks(), p.GetEvidenceBlocks(), p.GetClaimBlocks(), p.GetAppealBlocks(), p.GetJailBlocks()),
		"rewards", fmt.Sprintf("stake adds at most %s (half of that at a stake of %s); %s goes to the treasury",
			core.FormatPercent(p.GetStakeBonusPpm()), core.FormatUnits(p.GetStakeHalf()), core.FormatPercent(p.GetTreasuryPpm())),
	}
}

func showValidators(a *core.App, set []*ledgerv1.Validator, key func([]byte) string) error {
	a.PrintBlankLine()
	return a.PrintTable("VALIDATOR NAME ADDRESSES", func(row func(...any)) {
		for _, v := range set {
			row(key(v.Key), v.Name, strings.Join(v.Addresses, " "))
		}
	})
}

func genesisKey(a *core.App) *cobra.Command {
	var dir string
	c := &cobra.Command{
		Use: "key", Short: "Print the public key in an orchestrator's data directory, creating the key if necessary", Args: cobra.NoArgs,
		Example: "  shardy genesis key --data-dir /var/lib/shardy",
		RunE: a.RunE(func(context.Context, []string) error {
			if err := core.MakeDir(dir); err != nil {
				return err
			}
			key, err := identity.Server(dir)
			if err != nil {
				return err
			}
			public := core.PublicKey(key)
			id, err := mesh.PeerOf(public)
			if err != nil {
				return err
			}
			if a.JSON {
				return a.PrintJSON(map[string]string{"key": core.Hex(public), "peer": id.String()})
			}
			return a.PrintFields("key", core.Hex(public), "peer", id)
		}),
	}
	logcmd.DataDirFlag(c, &dir)
	return c
}
