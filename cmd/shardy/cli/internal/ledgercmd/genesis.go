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
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/logcmd"
	"github.com/shardy-network/orchestrator/cmd/shardy/internal/ledgerverify"
	"github.com/shardy-network/orchestrator/cmd/shardy/orchestrator/identity"
	"github.com/shardy-network/orchestrator/gateway/written"
	"github.com/shardy-network/orchestrator/mesh"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

func GenesisCommand(a *core.App) *cobra.Command {
	c := &cobra.Command{Use: "genesis", Short: "Make the beginning of a ledger, and look into one"}
	c.AddCommand(genesisCreate(a), genesisShow(a), genesisKey(a))
	return c
}

// genesisFlags are what a ledger begins with.
type genesisFlags struct {
	chain, time, to             string
	validators, endowed, params []string
}

func genesisCreate(a *core.App) *cobra.Command {
	var f genesisFlags
	c := &cobra.Command{
		Use: "create", Short: "Write the file that a ledger begins with", Args: cobra.NoArgs,
		Long: "Create writes a genesis: the chain's name, its rules, who has how much, and the validators (1, or 4 and more)\n" +
			"that agree on its first block. All orchestrators of the ledger start with the same file. KEY is a public key in hex\n" +
			"or base 64, or a key file, or the data folder of an orchestrator (shardy genesis key makes its key).\n" + core.AmountHelp + "\n" +
			"Rules (--param) are the numbers of shardy.ledger.v1.Params as they are: money in micro-units, parts in millionths.",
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
			root, err := ledgerverify.ParseGenesis(encoded)
			if err != nil {
				return core.Usagef("%w%s", err, stakeHint(g))
			}
			if err := a.WriteOutput(ctx, f.to, encoded); err != nil || f.to == "-" {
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
	fl.StringVar(&f.chain, "chain", "", "name of the chain, 1 to 32 of a-z, 0-9 and dashes")
	fl.StringArrayVar(&f.validators, "validator", nil, "KEY[@NAME[,MULTIADDR...]] of a validator (may be repeated)")
	fl.StringArrayVar(&f.endowed, "endow", nil, "KEY=BALANCE[,STAKE] in units (may be repeated)")
	fl.StringArrayVar(&f.params, "param", nil, "NAME=VALUE, a rule other than the default (may be repeated)")
	fl.StringVar(&f.time, "time", "", "when the chain begins, like 2026-01-31T18:00:00Z (default: now)")
	core.OutputFlag(c, &f.to, "output", "o", "", "file to write, - for stdout")
	requireFlags(c, "chain", "validator", "endow", "output")
	return c
}

// need makes flags of a command required.
func requireFlags(c *cobra.Command, flags ...string) {
	for _, name := range flags {
		if err := c.MarkFlagRequired(name); err != nil {
			panic(err) // the command does not define it
		}
	}
}

// genesis makes a genesis of the flags. It does not check whether that makes a chain.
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
	return g, nil
}

// stakeHint says how to stake what a validator lacks.
func stakeHint(g *ledgerv1.Genesis) string {
	for _, v := range g.Validators {
		i := slices.IndexFunc(g.Endowments, func(e *ledgerv1.Endowment) bool { return string(e.Key) == string(v.Key) })
		if i < 0 || g.Endowments[i].Stake < g.Params.MinValidatorStake {
			return fmt.Sprintf(" (--endow KEY=BALANCE,%s gives it one)", core.FormatUnits(g.Params.MinValidatorStake))
		}
	}
	return ""
}

// parseValidator reads KEY[@NAME[,MULTIADDR...]].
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

// parseEndowment reads KEY=BALANCE[,STAKE]. Base 64 ends in equals signs itself.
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
		return nil, core.Usagef("--endow %q: want BALANCE[,STAKE], in which thousands are not set apart", text)
	case staked && grouped && stake[0] == '0':
		return nil, core.Usagef("--endow %q: thousands are not set apart: write %s", text, plain)
	case staked && grouped:
		return nil, core.Usagef("--endow %q can be two things: write %s, or %s.0,%s for a stake of %s", text, plain, balance, stake, stake)
	}
	if e.Balance, err = core.ParseAmount("--endow", balance); err != nil || !staked {
		return e, err
	}
	e.Stake, err = core.ParseAmount("--endow", stake)
	return e, err
}

// setParam reads NAME=VALUE into the rules.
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
		return core.Usagef("--param %q: want NAME=VALUE, of %s", text, strings.Join(names, ", "))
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
		return core.Usagef("--param %s: %q is not a whole number", key, value)
	}
	m.Set(f, protoreflect.ValueOfUint64(n))
	return nil
}

func genesisShow(a *core.App) *cobra.Command {
	return &cobra.Command{
		Use: "show FILE", Short: "Show what a ledger begins with, and its hash", Args: cobra.ExactArgs(1),
		Example: "  shardy genesis show lab.genesis",
		RunE: a.RunE(func(_ context.Context, args []string) error {
			encoded, err := a.ReadBinary(args[0], ledger.MaxGenesisBytes)
			if err != nil {
				return err
			}
			root, err := ledgerverify.ParseGenesis(encoded)
			if err != nil {
				return core.Exitf(core.ExitRefused, "%s: %w", args[0], err)
			}
			if a.JSON {
				doc := core.MessageToMap(root.Document.ProtoReflect())
				doc["hash"], doc["supply"] = core.Hex(root.Hash[:]), root.State.Supply().Total
				return a.PrintJSON(doc)
			}
			return showGenesis(a, root)
		}),
	}
}

func showGenesis(a *core.App, root *ledgerverify.Genesis) error {
	g := root.Document
	pairs := []any{
		"chain", g.ChainId, "hash", core.Hex(root.Hash[:]), "begins", core.FormatTime(g.TimeUs), "money", core.FormatMoney(root.State.Supply().Total),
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
		for _, e := range g.Endowments {
			name, validator := names[string(e.Key)]
			if validator && name == "" {
				name = "yes"
			}
			row(core.Hex(e.Key), core.FormatUnits(e.Balance), core.FormatUnits(e.Stake), name)
		}
	})
}

// ruleFacts are the rules for people.
func paramFields(p *ledgerv1.Params) []any {
	basis := "the referee confirms"
	if p.GetSlashOnQuorum() {
		basis = "a margin of two is enough"
	}
	return []any{
		"fee", core.FormatMoney(p.GetFee()), "validators stake", core.FormatMoney(p.GetMinValidatorStake()),
		"a wrong result", fmt.Sprintf("costs %s of the stake, %s", core.FormatPercent(p.GetSlashWrongPpm()), basis),
		"equivocation", "costs " + core.FormatPercent(p.GetSlashEquivocationPpm()) + " of the stake",
		"blocks", fmt.Sprintf("%d window, %d unbonding, %d evidence, %d claim, %d appeal, %d jail",
			p.GetWindowBlocks(), p.GetUnbondingBlocks(), p.GetEvidenceBlocks(), p.GetClaimBlocks(), p.GetAppealBlocks(), p.GetJailBlocks()),
		"rewards", fmt.Sprintf("stake adds at most %s, half of it with %s; %s to the treasury",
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
		Use: "key", Short: "Print the public key of an orchestrator's data folder; makes the key if there is none", Args: cobra.NoArgs,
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
