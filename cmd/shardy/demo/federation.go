package demo

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/cmd/shardy/examples"
	"github.com/shardy-network/orchestrator/cmd/shardy/orchestrator"
	"github.com/shardy-network/orchestrator/cmd/shardy/orchestrator/identity"
	"github.com/shardy-network/orchestrator/cmd/shardy/process"
	"github.com/shardy-network/orchestrator/gateway/agent"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// FederationConfig configures a demo with several operators. See Validate for the limits.
type FederationConfig struct {
	Config
	Orchestrators int
}

// MaxOrchestrators is the largest number of orchestrators in a demo.
const MaxOrchestrators = 7

// Validate rejects configurations that the demo does not support. Two or three orchestrators cannot
// tolerate a faulty one.
func (c FederationConfig) Validate() error {
	switch {
	case c.Orchestrators != 1 && c.Orchestrators < 4 || c.Orchestrators > MaxOrchestrators:
		return fmt.Errorf("%w: --orchestrators %d: must be 1, or 4 to %d, because tolerating f faulty validators requires 3f+1", ErrFlags, c.Orchestrators, MaxOrchestrators)
	case c.Log != "" && c.Log != Embedded:
		return fmt.Errorf("%w: --log %q: not supported with several orchestrators; each keeps its log in its own data directory", ErrFlags, c.Log)
	}
	return nil
}

// Initial balances and stakes, in micro-units, and the timeout for settlement.
const (
	unit              = 1_000_000
	operatorBalance   = 50_000 * unit
	operatorStake     = 20_000 * unit
	workerBalance     = 1_000 * unit
	workerStake       = 500 * unit
	settlementTimeout = 5 * time.Minute
)

// federation is the state of a running demo with several operators.
type federation struct {
	cfg       FederationConfig
	begin     time.Time
	dir       string
	chain     string
	genesis   []byte
	console   *console
	operators []*operator
	sum       FederationSummary
}

// operator is one orchestrator of a federation, with its own workers and workloads.
type operator struct {
	*session
	key       ed25519.PublicKey
	workloads []*workload

	results, sharedResults int // see countShared
}

// RunFederation runs a demo in which the orchestrators of several operators agree on their workers'
// earnings through a shared ledger.
func RunFederation(ctx context.Context, cfg FederationConfig) (sum FederationSummary, err error) {
	if err := cfg.Validate(); err != nil {
		return sum, err
	}
	f := &federation{cfg: cfg, begin: time.Now(), chain: "demo", console: newConsole(cfg.Err, cfg.Terminal)}
	defer func() {
		for _, o := range f.operators {
			o.group.Stop(5 * time.Second)
		}
	}()
	if err := f.run(ctx); err != nil {
		for _, o := range f.operators {
			if !errors.Is(err, ErrWrong) {
				f.console.printf("%s:", o.node)
				f.console.printLogTail(o.group, "orchestrator")
			}
		}
		return f.sum, err
	}
	f.sum.Seconds = float64(time.Since(f.begin).Milliseconds()) / 1000
	return f.sum, errors.Join(f.report(), f.sum.check())
}

func (f *federation) run(ctx context.Context) error {
	for _, step := range []func(context.Context) error{
		f.prepare, f.start, f.stake, f.runWorkloads, f.countShared, f.awaitSettlement, f.awaitAgreement, f.audit,
	} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

// prepare creates the directories, the keys and the genesis.
func (f *federation) prepare(context.Context) (err error) {
	f.dir = f.cfg.DataDir
	if f.dir == "" {
		f.dir, err = os.MkdirTemp("", "shardy-demo-")
		if err != nil {
			return err
		}
	}
	f.sum.DataDir = f.dir
	works := []func(bool) examples.Program{rayTracer, primes, monteCarlo, neuralNetwork}
	for i := range f.cfg.Orchestrators {
		o, err := f.newOperator(i)
		if err != nil {
			return err
		}
		program := works[i%len(works)](o.cfg.Quick)
		o.workloads = []*workload{{title: fmt.Sprintf("%s of %s", program.Module(), o.node), program: program}}
		f.operators = append(f.operators, o)
	}
	return f.writeGenesis()
}

func rayTracer(quick bool) examples.Program     { return examples.NewPicture(quick) }
func primes(quick bool) examples.Program        { return examples.NewPrimes(quick) }
func monteCarlo(quick bool) examples.Program    { return examples.NewMonteCarlo(quick) }
func neuralNetwork(quick bool) examples.Program { return examples.NewCNN(quick) }

// newOperator prepares the i-th orchestrator, which normally has two honest workers. The first
// orchestrator also gets the only dishonest worker, and a third honest one so that the correct
// result can lead by two votes.
func (f *federation) newOperator(i int) (*operator, error) {
	name := fmt.Sprintf("operator-%d", i+1)
	cfg := f.cfg.Config
	cfg.Log = Embedded
	cfg.Workers = 2
	cfg.Liars = 0
	cfg.Droppers = 0
	if i == 0 {
		cfg.Workers = 3
		cfg.Liars = 1
	} else {
		cfg.Quick = true
	}
	dir := filepath.Join(f.dir, name)
	if _, err := os.Stat(orchestrator.LogDir(dir)); err == nil {
		return nil, fmt.Errorf("%w: --data-dir %s already contains a demo; choose a new directory", ErrFlags, f.dir)
	}
	logs := filepath.Join(dir, "processes")
	if err := os.MkdirAll(logs, 0o700); err != nil {
		return nil, err
	}
	key, err := identity.Server(dir)
	if err != nil {
		return nil, err
	}
	return &operator{key: key.Public().(ed25519.PublicKey), session: &session{
		cfg: cfg, dir: dir, console: f.console, node: name, group: &process.Group{Binary: f.cfg.Binary, LogDir: logs},
	}}, nil
}

// writeGenesis writes a genesis in which every operator is a validator and every worker has funds
// to stake.
func (f *federation) writeGenesis() error {
	g := &ledgerv1.Genesis{ChainId: f.chain, TimeUs: f.begin.UnixMicro(), Params: ledger.DefaultParams()}
	for _, o := range f.operators {
		g.Validators = append(g.Validators, &ledgerv1.Validator{Key: o.key, Name: o.node})
		g.Endowments = append(g.Endowments, &ledgerv1.Endowment{Key: o.key, Balance: operatorBalance, Stake: operatorStake})
		for _, w := range o.planWorkers() {
			key, err := agent.LoadKey(o.keyFile(w.name))
			if err != nil {
				return err
			}
			g.Endowments = append(g.Endowments, &ledgerv1.Endowment{
				Key:     key.Public().(ed25519.PublicKey),
				Balance: workerBalance,
			})
		}
	}
	ledger.SetRules(g, ledger.LatestRules)
	var err error
	f.genesis, err = (proto.MarshalOptions{Deterministic: true}).Marshal(g)
	if err != nil {
		return err
	}
	if _, err := ledger.ParseGenesis(f.genesis); err != nil {
		return err
	}
	return os.WriteFile(f.genesisFile(), f.genesis, 0o644)
}

func (f *federation) genesisFile() string { return filepath.Join(f.dir, "genesis") }

// start starts the orchestrators one by one, and then all workers concurrently.
func (f *federation) start(ctx context.Context) error {
	for i, o := range f.operators {
		o.flags = []string{"--mesh", "--mesh-genesis", f.genesisFile(), "--mesh-listen", "/ip4/127.0.0.1/tcp/0"}
		o.flags = append(o.flags, "--mesh-endpoint", "listen")
		if i > 0 {
			o.flags = append(o.flags, "--mesh-bootstrap", f.operators[0].client.address)
		}
		if err := o.startServer(ctx); err != nil {
			return err
		}
	}
	return f.startFleet(ctx)
}

// each calls do for all operators concurrently and returns the first error.
func (f *federation) each(ctx context.Context, do func(context.Context, *operator) error) error {
	group, ctx := errgroup.WithContext(ctx)
	for _, o := range f.operators {
		group.Go(func() error {
			if err := do(ctx, o); err != nil {
				return fmt.Errorf("%s: %w", o.node, err)
			}
			return nil
		})
	}
	return group.Wait()
}

// runWorkloads runs the operators' workloads concurrently and compares every output with its
// reference.
func (f *federation) runWorkloads(ctx context.Context) error {
	err := f.each(ctx, func(ctx context.Context, o *operator) error {
		for _, p := range o.workloads {
			if err := o.submit(ctx, p); err != nil {
				return err
			}
			if err := o.follow(ctx, p, func(uint32) error { return nil }); err != nil {
				return err
			}
			if err := o.collect(ctx, p); err != nil {
				return err
			}
		}
		return o.countEvents(ctx)
	})
	if err != nil {
		return err
	}
	for _, o := range f.operators {
		if err := o.compare(ctx, o.workloads); err != nil {
			return err
		}
	}
	return nil
}

// audit stops each orchestrator and replays its log.
func (f *federation) audit(ctx context.Context) error {
	for _, o := range f.operators {
		if err := o.session.audit(ctx); err != nil {
			return fmt.Errorf("%s: %w", o.node, err)
		}
		f.sum.add(o.sum)
	}
	return nil
}
