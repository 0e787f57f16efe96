package workercmd

import (
	"crypto/ed25519"
	"encoding/hex"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/url"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/actors/ledger/light"
	"github.com/shardy-network/orchestrator/actors/ledger/offer"
	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/events/safetext"
	"github.com/shardy-network/orchestrator/gateway/agent/limits"
	"github.com/shardy-network/orchestrator/gateway/agent/operators"
	"github.com/shardy-network/orchestrator/gateway/agent/sharing"
	"github.com/shardy-network/orchestrator/gateway/mirror"
	"github.com/shardy-network/orchestrator/gateway/written"
)

const maxGenesisBytes = light.MaxGenesisFileBytes

var errImpliedServer = errors.New("an invitation and --gpu apply to one operator: name it with --server")

// operatorFlags choose the operators besides that of --server.
type operatorFlags struct {
	named        []string
	genesisFile  string
	bootstrap    []string
	limit        int
	allowPrivate bool

	mu    sync.Mutex
	given []*operators.Operator // those of the command line that the worker has not left; guarded by mu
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
	cmdline.GroupFlags(cmd, "Operator", "operator", "mesh-genesis", "mesh-bootstrap", "mesh-operators", "mesh-allow-private")
}

// usesServer reports whether the command line names the operator of --server. An invitation or a GPU without any
// operator refers to that flag's default.
func (f *workerFlags) usesServer(cmd *cobra.Command) bool {
	implied := f.invitation+f.invitationFile+f.gpu != "" && len(f.operators.named)+len(f.operators.bootstrap) == 0
	return cmd.Flags().Changed("server") || implied
}

// givenOperators returns the operators of the command line, with that of --server first.
func (f *workerFlags) givenOperators(cmd *cobra.Command, dir string) ([]*operators.Operator, error) {
	var given []*operators.Operator
	switch {
	case f.usesServer(cmd):
		servers, err := cleanServers("--server", f.servers)
		if err != nil {
			return nil, err
		}
		given = append(given, &operators.Operator{
			Servers: servers, Share: 1, Invitation: f.invitation, InvitationFile: resolve(dir, f.invitationFile),
		})
	case f.invitation != "":
		return nil, errors.New("the invitation is for --server, which is not set; use --operator URL,invitation-file=FILE")
	case f.gpu != "":
		return nil, errors.New("--gpu serves only the operator of --server, which is not set")
	}
	return appendOperators(given, "--operator", f.operators.named, dir)
}

// appendOperators parses values of --operator, whose paths are relative to dir. It does not read their invitations.
func appendOperators(
	list []*operators.Operator, source string, texts []string, dir string,
) ([]*operators.Operator, error) {
	for i, text := range texts {
		o, err := parseOperator(text)
		if err != nil {
			return nil, fmt.Errorf("%s number %d: %w", source, i+1, err)
		}
		if slices.ContainsFunc(list, o.Same) {
			return nil, fmt.Errorf("%s %s: another operator has the same address or key", source, slices.Min(o.Servers))
		}
		o.InvitationFile = resolve(dir, o.InvitationFile)
		list = append(list, o)
	}
	return list, nil
}

// storedOperators returns the operators of the settings, without their invitations.
func (f *workerFlags) storedOperators(s limits.Settings) ([]*operators.Operator, error) {
	return appendOperators(nil, f.settingsFile()+": operator", s.Operators, filepath.Dir(f.settingsFile()))
}

func readInvitations(list []*operators.Operator) (err error) {
	for _, o := range list {
		if o.InvitationFile == "" || o.Invitation != "" {
			continue
		}
		o.Invitation, err = readInvitationFile(o.InvitationFile)
		if err != nil {
			return fmt.Errorf("operator %s: invitation-file: %w", slices.Min(o.Servers), err)
		}
	}
	return nil
}

// without returns the operators of list that are none of others.
func without(list []*operators.Operator, others ...*operators.Operator) []*operators.Operator {
	return slices.DeleteFunc(slices.Clone(list), func(o *operators.Operator) bool {
		return slices.ContainsFunc(others, o.Same)
	})
}

// namedOperators returns the operators of the command line, followed by the others of the settings.
func (f *workerFlags) namedOperators(s limits.Settings) ([]*operators.Operator, error) {
	stored, err := f.storedOperators(s)
	if err != nil {
		return nil, err
	}
	given := f.operators.remaining()
	stored = without(stored, given...)
	named := slices.Concat(given, stored)
	if len(named) > operators.MaxNamed {
		return nil, fmt.Errorf("%d operators exceed the limit of %d", len(named), operators.MaxNamed)
	}
	return named, readInvitations(stored)
}

func (f *operatorFlags) remaining() []*operators.Operator {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.given
}

func (f *operatorFlags) leave(address string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.given = without(f.given, operatorAt(address))
}

func operatorAt(address string) *operators.Operator {
	return &operators.Operator{Servers: []string{address}}
}

// chooseOperators returns the named operators and the configuration of discovery. It also validates the settings,
// before the worker creates any file. Its errors are usage errors.
func (f *workerFlags) chooseOperators(cmd *cobra.Command) (cfg operators.Config, err error) {
	f.operators.given, err = f.givenOperators(cmd, "")
	if err != nil {
		return cfg, err
	}
	if err := readInvitations(f.operators.given); err != nil {
		return cfg, err
	}
	settings, _, err := f.settingsSource(cmd).Load()
	if err != nil {
		return cfg, err
	}
	if f.usesServer(cmd) && !cmd.Flags().Changed("server") && len(settings.Operators) > 0 {
		return cfg, errImpliedServer
	}
	cfg.Named, err = f.namedOperators(settings)
	if err != nil {
		return cfg, err
	}
	cfg.KnownKeys = f.knownKeys()
	cfg.Discovery, err = f.operators.discovery(cmd, cfg.Named, f.keyFile+".operators")
	if cfg.Discovery != nil {
		cfg.Discovery.MinPrice = f.payment.policy.MinPrice
	}
	if cfg.Several() && f.dishonest == "drop" {
		return cfg, errors.New("--dishonest drop needs a single operator")
	}
	return cfg, err
}

// knownKeys is in the state directory, because the key file may be on a read-only file system.
func (f *workerFlags) knownKeys() operators.KnownKeys {
	if f.guest.stateDir == "none" {
		return ""
	}
	return operators.KnownKeys(filepath.Join(f.statePath(), "operator-keys"))
}

// parseOperator parses a value of --operator. Its errors quote no option, because it may be a misplaced secret.
func parseOperator(text string) (_ *operators.Operator, err error) {
	if strings.Contains(text, "shardy-invitation.") {
		return nil, errors.New("put the invitation into a file, and name that with invitation-file=FILE")
	}
	o := &operators.Operator{Share: 1}
	seen := map[string]bool{}
	for part := range strings.SplitSeq(text, ",") {
		name, value, isOption := strings.Cut(part, "=")
		switch {
		case !isOption || strings.Contains(name, "?"): // cleanServers explains what is wrong with a query.
			o.Servers = append(o.Servers, part)
		case seen[name]:
			return nil, errors.New("an option is repeated; give each operator its own --operator")
		case name == "share":
			o.Share, err = strconv.Atoi(value)
			if err != nil || o.Share < 1 || o.Share > sharing.MaxShare {
				return nil, fmt.Errorf("share: want a whole number from 1 to %d", sharing.MaxShare)
			}
		case name == "key":
			o.Key, err = hex.DecodeString(value)
			if err != nil || len(o.Key) != ed25519.PublicKeySize {
				return nil, errors.New("key: want 64 hexadecimal digits")
			}
		case name == "invitation-file":
			if value == "" {
				return nil, errors.New("invitation-file: want the name of a file")
			}
			o.InvitationFile = value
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
				flag, safetext.RedactURL(server),
			))
		}
		// The worker appends its paths to the address, where they would become part of the query or fragment.
		if i := strings.IndexAny(server, "?#"); i >= 0 {
			return nil, cmdline.Usagef("%s: an address has no query or fragment; remove %q and all that follows it",
				flag, server[i:i+1])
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
		SeedTransport: mirror.CountingTransport(total),
		Transport:     mirror.NewGuard(mirror.GuardConfig{AllowPrivate: f.allowPrivate, Traffic: total}),
		Traffic:       total,
	}, nil
}

// namedServers lists the addresses of the named operators.
func namedServers(named []*operators.Operator) string {
	var lists []string
	for _, o := range named {
		lists = append(lists, strings.Join(o.Servers, ","))
	}
	return strings.Join(lists, " ")
}
