package workercmd

import (
	"context"
	"crypto/ed25519"
	"errors"
	"slices"
	"sync"

	"github.com/shardy-network/orchestrator/cmd/internal/operators"
	"github.com/shardy-network/orchestrator/gateway/agent"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	"github.com/shardy-network/orchestrator/gateway/x/pay"
	"github.com/shardy-network/orchestrator/gateway/x/sharing"
)

// An agentSet runs one agent for each of the worker's operators, all in one set of sandboxes.
type agentSet struct {
	operators operators.Config
	template  agent.Config // lacks all that depends on the operator
	box       sandbox.Config
	sandboxes *sharing.Set
	wallet    *pay.Wallet
	drop      bool // see dropConnections

	mu     sync.Mutex
	agents []*agent.Agent // guarded by mu
	cores  int            // guarded by mu
}

// validate checks the template at once, because the first agent may start much later.
func (s *agentSet) validate() error {
	cfg := s.template
	cfg.Server = "https://operator.invalid"
	cfg.Runner = new(agent.SandboxPool)
	return cfg.Validate()
}

// run serves the operators until ctx ends, or all have refused the worker.
func (s *agentSet) run(ctx context.Context) error {
	cfg := s.operators
	cfg.Serve = s.serve
	cfg.Log = s.template.Log
	return operators.Run(ctx, cfg)
}

// list returns the running agents, oldest first.
func (s *agentSet) list() []*agent.Agent {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.agents)
}

// setCores sets the number of tasks that run at once, for all operators together.
func (s *agentSet) setCores(cores int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cores = cores
	s.sandboxes.SetCores(cores)
	for _, a := range s.agents {
		a.SetRunners(cores)
	}
}

func (s *agentSet) add(a *agent.Agent) {
	s.mu.Lock()
	defer s.mu.Unlock()
	a.SetRunners(s.cores)
	s.agents = append(s.agents, a)
}

func (s *agentSet) remove(a *agent.Agent) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.agents = slices.DeleteFunc(s.agents, func(other *agent.Agent) bool { return other == a })
}

// confinement starts a sandbox, and reports how it is confined.
func (s *agentSet) confinement(ctx context.Context) (sandbox.Confinement, error) {
	box, err := sandbox.New(s.box)
	if err != nil {
		return sandbox.Confinement{}, err
	}
	defer box.Close()
	return box.Confinement(ctx)
}

// configFor returns the configuration of an operator's agent, without a Runner.
func (s *agentSet) configFor(o *operators.Operator) (cfg agent.Config, err error) {
	cfg = s.template
	cfg.Server = o.Servers[0]
	cfg.Servers = o.Servers[1:]
	cfg.Invitation = o.Invitation
	cfg.Payment = pay.NewWatcher(s.wallet, o.Discovered)
	if o.Discovered {
		cfg.PrivateMirrors = s.operators.Discovery.AllowPrivate
		cfg.PublicOnly = !s.operators.Discovery.AllowPrivate
	}
	// A kernel cannot be suspended, and a GPU does not isolate its users as processes do.
	if o.Discovered || o != s.operators.Named[0] {
		cfg.Card = nil
	}
	if s.operators.Several() {
		cfg.Log = cfg.Log.With("operator", cfg.Server)
		cfg.CacheDir, err = o.CacheDir(cfg.CacheDir)
	}
	return cfg, err
}

// serve implements operators.Config.Serve.
func (s *agentSet) serve(ctx context.Context, o *operators.Operator, checkKey func(ed25519.PublicKey) error) error {
	cfg, err := s.configFor(o)
	if err != nil {
		return err
	}
	box := s.box
	box.CacheDir = cfg.CacheDir
	member, err := s.sandboxes.Join(o.Share, box)
	if err != nil {
		return err
	}
	defer member.Close()
	cfg.Runner = agent.NewSharedPool(member)
	cfg.CheckServerKey = checkKey
	if !s.drop {
		return s.runAgent(ctx, cfg)
	}
	closeRelay, err := dropConnections(&cfg)
	if err != nil {
		return err
	}
	err = s.runAgent(ctx, cfg)
	return errors.Join(err, closeRelay())
}

func (s *agentSet) runAgent(ctx context.Context, cfg agent.Config) error {
	a, err := agent.New(cfg)
	if err != nil {
		return err
	}
	s.add(a)
	defer s.remove(a)
	return a.Run(ctx)
}
