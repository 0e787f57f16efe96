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
	"github.com/shardy-network/orchestrator/gateway/x/activity"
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

	mu           sync.Mutex
	agents       []*agent.Agent // guarded by mu
	pace         activity.Pace  // guarded by mu
	hold         string         // guarded by mu
	endedTraffic int64          // the bytes of the agents that have ended; guarded by mu
	cores        int            // guarded by mu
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

// SetCores sets the number of tasks that run at once, for all operators together.
func (s *agentSet) SetCores(cores int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cores = cores
	s.sandboxes.SetCores(cores)
	for _, a := range s.agents {
		a.SetRunners(cores)
	}
}

// SetPace implements guest.Worker.
func (s *agentSet) SetPace(pace activity.Pace) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pace = pace
	for _, a := range s.agents {
		a.SetPace(pace)
	}
}

// ownerHold is the name of the hold that SetHold sets.
const ownerHold = "owner"

// SetHold implements guest.Worker.
func (s *agentSet) SetHold(reason string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.hold = reason
	for _, a := range s.agents {
		a.SetHold(ownerHold, reason)
	}
}

// Suspend implements guest.Worker.
func (s *agentSet) Suspend(suspended bool) { s.sandboxes.Suspend(suspended) }

// Statuses implements guest.Worker.
func (s *agentSet) Statuses() []activity.Status {
	all := []activity.Status{}
	for _, a := range s.list() {
		all = append(all, a.Status())
	}
	return all
}

// Traffic implements guest.Worker.
func (s *agentSet) Traffic() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	total := s.endedTraffic
	if d := s.operators.Discovery; d != nil {
		total += d.Traffic.Load()
	}
	for _, a := range s.agents {
		total += a.Status().Bytes
	}
	return total
}

func (s *agentSet) add(a *agent.Agent) {
	s.mu.Lock()
	defer s.mu.Unlock()
	a.SetRunners(s.cores)
	a.SetPace(s.pace)
	a.SetHold(ownerHold, s.hold)
	s.agents = append(s.agents, a)
}

func (s *agentSet) remove(a *agent.Agent) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.endedTraffic += a.Status().Bytes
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
	s.mu.Lock()
	cfg.Runners = max(s.cores, 1)
	s.mu.Unlock()
	cfg.Server = o.Servers[0]
	cfg.Servers = o.Servers[1:]
	cfg.Invitation = o.Invitation
	cfg.FollowRecord = !o.Discovered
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
