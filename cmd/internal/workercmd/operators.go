package workercmd

import (
	"crypto/ed25519"
	"encoding/hex"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/actors/x/fairshare"
	"github.com/shardy-network/orchestrator/actors/x/offer"
	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/cmd/internal/flaggroup"
	"github.com/shardy-network/orchestrator/cmd/internal/operators"
	"github.com/shardy-network/orchestrator/cmd/internal/redact"
	"github.com/shardy-network/orchestrator/gateway/written"
	"github.com/shardy-network/orchestrator/gateway/x/mirror"
	"github.com/shardy-network/orchestrator/gateway/x/traffic"
)

const maxGenesisBytes = 16 * mebibyte

// operatorFlags choose the operators besides that of --server.
type operatorFlags struct {
	named        []string
	genesisFile  string
	bootstrap    []string
	limit        int
	allowPrivate bool
}

func (f *operatorFlags) register(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringArrayVar(&f.named, "operator", nil,
		"an operator to serve at the same time as others: URL[,URL...][,share=N][,key=HEX][,invitation-file=FILE]; "+
			"may be repeated")
	flags.StringVar(&f.genesisFile, "mesh-genesis", "", "genesis file of a ledger whose funded operators to serve too")
	flags.StringSliceVar(&f.bootstrap, "mesh-bootstrap", nil,
		"URLs of orchestrators to ask for the ledger's operators (default: those of --server and --operator)")
	flags.IntVar(&f.limit, "mesh-operators", operators.MaxDiscovered, "largest number of discovered operators to serve")
	flags.BoolVar(&f.allowPrivate, "mesh-allow-private", false,
		"also serve discovered operators without TLS or at private addresses; they can then reach into your network")
	flaggroup.Add(cmd, "Operator", "operator", "mesh-genesis", "mesh-bootstrap", "mesh-operators", "mesh-allow-private")
}

// chooseOperators returns the named operators, with that of --server first, and the configuration of discovery.
// Its errors are usage errors.
func (f *workerFlags) chooseOperators(cmd *cobra.Command) (cfg operators.Config, err error) {
	if cmd.Flags().Changed("server") || len(f.operators.named)+len(f.operators.bootstrap) == 0 {
		cfg.Named = append(cfg.Named, &operators.Operator{Servers: f.servers, Share: 1, Invitation: f.invitation})
	} else if f.invitation != "" {
		return cfg, errors.New("the invitation is for --server, which is not set; use --operator URL,invitation-file=FILE")
	} else if f.gpu != "" {
		return cfg, errors.New("--gpu serves only the operator of --server, which is not set")
	}
	for i, text := range f.operators.named {
		o, err := parseOperator(text, readInvitationFile)
		if err != nil {
			return cfg, fmt.Errorf("--operator number %d: %w", i+1, err)
		}
		if slices.ContainsFunc(cfg.Named, func(other *operators.Operator) bool { return sameOperator(o, other) }) {
			return cfg, fmt.Errorf("--operator %s: another operator has the same address or key", o.Servers[0])
		}
		cfg.Named = append(cfg.Named, o)
	}
	if len(cfg.Named) > operators.MaxNamed {
		return cfg, fmt.Errorf("%d operators exceed the limit of %d", len(cfg.Named), operators.MaxNamed)
	}
	cfg.Discovery, err = f.operators.discovery(cmd, cfg.Named, f.keyFile+".operators")
	if cfg.Several() && f.dishonest == "drop" {
		return cfg, errors.New("--dishonest drop needs a single operator")
	}
	return cfg, err
}

func sameOperator(a, b *operators.Operator) bool {
	inBoth := func(server string) bool { return slices.Contains(b.Servers, server) }
	return a.Key != nil && a.Key.Equal(b.Key) || slices.ContainsFunc(a.Servers, inBoth)
}

// parseOperator parses a value of --operator. Its errors quote no option, because it may be a misplaced secret.
func parseOperator(text string, readInvitation func(file string) (string, error)) (_ *operators.Operator, err error) {
	if strings.Contains(text, "shardy-invitation.") {
		return nil, errors.New("put the invitation into a file, and name that with invitation-file=FILE")
	}
	o := &operators.Operator{Share: 1}
	seen := map[string]bool{}
	for part := range strings.SplitSeq(text, ",") {
		name, value, isOption := strings.Cut(part, "=")
		switch {
		case !isOption:
			o.Servers = append(o.Servers, part)
		case seen[name]:
			return nil, errors.New("an option is repeated; give each operator its own --operator")
		case name == "share":
			o.Share, err = strconv.Atoi(value)
			if err != nil || o.Share < 1 || o.Share > fairshare.MaxShare {
				return nil, fmt.Errorf("share: want a whole number from 1 to %d", fairshare.MaxShare)
			}
		case name == "key":
			o.Key, err = hex.DecodeString(value)
			if err != nil || len(o.Key) != ed25519.PublicKeySize {
				return nil, errors.New("key: want 64 hexadecimal digits")
			}
		case name == "invitation-file":
			o.Invitation, err = readInvitation(value)
			if err != nil {
				return nil, fmt.Errorf("invitation-file: %w", err)
			}
		default:
			return nil, errors.New("unknown option; want share, key or invitation-file")
		}
		seen[name] = true
	}
	o.Servers, err = cleanServers("URL", o.Servers)
	return o, err
}

// cleanServers checks the addresses in a flag. It starts the list at a random one, so that workers with the same
// list spread out.
func cleanServers(flag string, servers []string) ([]string, error) {
	if len(servers) == 0 {
		return nil, cmdline.Usage(fmt.Errorf("%s: want an address", flag))
	}
	servers, err := cmdline.CleanAddresses(strings.Join(servers, ","))
	if err != nil {
		return nil, err
	}
	for _, server := range servers {
		if u, err := url.Parse(server); err == nil && u.User != nil {
			return nil, cmdline.Usage(fmt.Errorf(
				"%s %s: a worker cannot log in with a user name or password: remove them from the URL",
				flag, redact.URL(server),
			))
		}
	}
	begin := rand.IntN(len(servers))
	return slices.Concat(servers[begin:], servers[:begin]), nil
}

// discovery returns nil without --mesh-genesis.
func (f *operatorFlags) discovery(
	cmd *cobra.Command, named []*operators.Operator, file string,
) (*operators.Discovery, error) {
	if !cmd.Flags().Changed("mesh-genesis") {
		for _, name := range []string{"mesh-bootstrap", "mesh-operators", "mesh-allow-private"} {
			if cmd.Flags().Changed(name) {
				return nil, fmt.Errorf("--%s needs --mesh-genesis", name)
			}
		}
		return nil, nil
	}
	if f.limit < 1 || f.limit > operators.MaxDiscovered {
		return nil, fmt.Errorf("--mesh-operators %d: must be 1 to %d", f.limit, operators.MaxDiscovered)
	}
	genesis, err := written.File(f.genesisFile, maxGenesisBytes)
	if err != nil {
		return nil, fmt.Errorf("--mesh-genesis: %w", err)
	}
	directory, err := offer.NewDirectory(genesis)
	if err != nil {
		return nil, fmt.Errorf("--mesh-genesis %s: %w", f.genesisFile, err)
	}
	seeds := f.bootstrap
	if len(seeds) == 0 {
		for _, o := range named {
			seeds = append(seeds, o.Servers...)
		}
	}
	seeds, err = cleanServers("--mesh-bootstrap", seeds)
	if err != nil {
		return nil, err
	}
	total := new(atomic.Int64)
	return &operators.Discovery{
		Directory:     directory,
		Seeds:         seeds,
		File:          file,
		Limit:         f.limit,
		AllowPrivate:  f.allowPrivate,
		SeedTransport: traffic.DefaultTransport(total),
		Transport:     mirror.NewGuard(mirror.GuardConfig{AllowPrivate: f.allowPrivate, Traffic: total}),
		Traffic:       total,
	}, nil
}

// namedServers lists the addresses of the named operators, for the log.
func namedServers(cfg operators.Config) string {
	var lists []string
	for _, o := range cfg.Named {
		lists = append(lists, strings.Join(o.Servers, ","))
	}
	return strings.Join(lists, " ")
}
