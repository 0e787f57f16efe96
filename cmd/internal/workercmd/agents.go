package workercmd

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"errors"
	"slices"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/gateway/agent"
	"github.com/shardy-network/orchestrator/gateway/agent/limits"
	"github.com/shardy-network/orchestrator/gateway/agent/operators"
	"github.com/shardy-network/orchestrator/gateway/agent/pay"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	"github.com/shardy-network/orchestrator/gateway/agent/sharing"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// An agentSet runs one agent for each of the worker's operators, all in one set of sandboxes.
type agentSet struct {
	operators operators.Config // at the start
	group     *operators.Group
	named     func(limits.Settings) ([]*operators.Operator, error)
	template  agent.Config // lacks all that depends on the operator or the settings
	box       sandbox.Config
	sandboxes *sharing.Set
	drop      bool            // see dropConnections
	stopping  <-chan struct{} // closed when the whole worker stops; set by run

	mu           sync.Mutex
	agents       []*agent.Agent                     // guarded by mu
	pace         sharing.Pace                       // guarded by mu
	cpuShare     int                                // guarded by mu
	hold         string                             // guarded by mu
	endedTraffic int64                              // the bytes of the agents that have ended; guarded by mu
	cores        int                                // guarded by mu
	caches       int                                // the most operators that are served at once; guarded by mu
	settings     limits.Settings                    // guarded by mu
	wallet       *pay.Wallet                        // guarded by mu
	serving      map[*operators.Operator]assignment // guarded by mu
}

// An assignment is the current agent of an operator.
type assignment struct {
	restart  context.CancelFunc
	payment  *pay.Watcher
	cacheDir string
}

// init must be called before all other methods.
func (s *agentSet) init(template agent.Config, box sandbox.Config) {
	s.template = template
	s.box = box
	s.sandboxes = sharing.NewSet(1)
	s.serving = map[*operators.Operator]assignment{}
	s.operators.Serve = s.serve
	s.operators.Objects = s.objects
	s.operators.Log = template.Log
	s.group = operators.NewGroup(s.operators)
}

// Configure implements limits.Worker.
func (s *agentSet) Configure(settings limits.Settings) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.configure(settings)
}

// refresh applies a change to the operators of the command line.
func (s *agentSet) refresh() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.configure(s.settings)
}

func (s *agentSet) configure(settings limits.Settings) error {
	named, err := s.named(settings)
	if err != nil {
		return err
	}
	if settings.Payout != s.settings.Payout {
		payout, _ := pay.ParseAddress(settings.Payout) // The address is valid or empty.
		s.wallet = &pay.Wallet{Key: s.wallet.Key, Genesis: s.wallet.Genesis, Policy: s.wallet.Policy, Payout: payout}
	}
	caches := len(named)
	if d := s.operators.Discovery; d != nil {
		caches += d.Limit
	}
	caches = min(caches, settings.MaxOperators())
	resized := settings.CacheBytes(caches) != settings.CacheBytes(s.caches) || settings.TaskMiB(caches) != s.settings.TaskMiB(s.caches)
	resized = resized || settings.MaxContent(caches) != s.settings.MaxContent(s.caches)
	if settings.AgentSettings != s.settings.AgentSettings || resized {
		for _, a := range s.serving {
			a.restart()
		}
	}
	s.settings = settings
	s.caches = caches
	s.sandboxes.SetSpare(settings.SpareSandboxes(caches))
	s.sandboxes.SetBudget(settings.Budget(caches))
	s.group.Update(named, settings.MaxOperators())
	return nil
}

// Unserved implements limits.Worker.
func (s *agentSet) Unserved() map[string]string { return s.group.Unserved() }

func (s *agentSet) objects(o *operators.Operator) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	a, ok := s.serving[o]
	return ok && !s.wallet.Policy.Volunteer && a.payment.Status().Objection != ""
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
	s.stopping = ctx.Done()
	sweeping, stop := context.WithCancel(ctx)
	defer stop()
	go s.sweepSaves(sweeping)
	err := s.group.Run(ctx)
	if onlyBans(err) { // A service manager should not restart the worker.
		return &cmdline.ExitError{Code: cmdline.ExitRefused, Err: err}
	}
	return err
}

// onlyBans reports whether err is a ban, or joins nothing but bans.
func onlyBans(err error) bool {
	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		return !slices.ContainsFunc(joined.Unwrap(), func(err error) bool { return !onlyBans(err) })
	}
	return agent.IsBan(err)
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

// SetPace implements limits.Worker.
func (s *agentSet) SetPace(pace sharing.Pace) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pace = pace
	var all sync.WaitGroup // An agent may wait for its operator.
	for _, a := range s.agents {
		all.Go(func() { a.SetPace(pace) })
	}
	all.Wait()
}

// SetCPUShare implements limits.Worker.
func (s *agentSet) SetCPUShare(percent int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cpuShare = percent
	for _, a := range s.agents {
		a.SetCPUShare(percent)
	}
}

// ownerHold is the name of the hold that SetHold sets.
const ownerHold = "owner"

// SetHold implements limits.Worker.
func (s *agentSet) SetHold(reason string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.hold = reason
	for _, a := range s.agents {
		a.SetHold(ownerHold, reason)
	}
}

// Suspend implements limits.Worker.
func (s *agentSet) Suspend(suspended bool) { s.sandboxes.Suspend(suspended) }

// Statuses implements limits.Worker.
func (s *agentSet) Statuses() []sharing.Status {
	all := []sharing.Status{}
	for _, a := range s.list() {
		all = append(all, a.Status())
	}
	return all
}

// Traffic implements limits.Worker.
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
	a.SetCPUShare(s.cpuShare)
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

// assign returns the configurations of an operator's sandboxes and of its agent, without a Runner. It arranges for
// restart to be called when they are out of date.
func (s *agentSet) assign(o *operators.Operator, restart context.CancelFunc) (agent.Config, sandbox.Config) {
	cfg := s.template
	first := !o.Discovered && len(s.operators.Named) > 0 && o.Same(s.operators.Named[0])
	// A kernel cannot be suspended, and a GPU does not isolate its users as processes do.
	if !first {
		cfg.Card = nil
	}
	if !first || s.operators.Several() {
		cfg.Log = cfg.Log.With("operator", o.Servers[0])
		dir, err := o.CacheDir(cfg.CacheDir)
		if err != nil {
			cfg.Log.Warn("working without a cache; set --cache-dir to a writable directory", "error", err)
		}
		cfg.CacheDir = dir
	}
	s.mu.Lock()
	settings := s.settings
	cfg.Runners = max(s.cores, 1)
	cfg.Payment = pay.NewWatcher(s.wallet, o.Discovered)
	s.serving[o] = assignment{restart: restart, payment: cfg.Payment, cacheDir: cfg.CacheDir}
	cfg.DiskBytes = settings.CacheBytes(s.caches)
	cfg.SaveDir = s.saveDir(o)
	cfg.SpareDisk = func() int64 { return limits.SpareDisk(s.template.CacheDir) }
	cfg.SaveBytes = settings.SaveBytes()
	cfg.MaxAllocation = settings.TaskMiB(s.caches) * mebibyte
	cfg.Profile = &eventv1.Profile{DisplayName: settings.DisplayName}
	maxContent := settings.MaxContent(s.caches)
	s.mu.Unlock()
	cfg.Blocks = true
	proto.Merge(cfg.Profile, s.template.Profile)
	if maxContent > 0 {
		cfg.Profile.MaxChunkBytes = min(cmp.Or(cfg.Profile.MaxChunkBytes, maxContent), maxContent)
	}
	cfg.Server = o.Servers[0]
	cfg.Servers = o.Servers[1:]
	cfg.Invitation = o.Invitation
	cfg.FollowRecord = true
	if o.Discovered {
		cfg.PrivateMirrors = s.operators.Discovery.AllowPrivate
		cfg.PublicOnly = !s.operators.Discovery.AllowPrivate
	}
	box := s.box
	box.CacheDir = cfg.CacheDir
	box.CacheBytes = cfg.DiskBytes
	box.MaxModuleMemory = max(cfg.MaxAllocation, settings.SandboxMiB()*mebibyte)
	box.MaxPayload = box.MaxModuleMemory
	s.trimCaches()
	return cfg, box
}

// trimCaches makes all caches together fit into cache-size, including those of earlier operators. The parts that no
// agent uses yet go to the most recently used caches, whose agents may be about to start.
func (s *agentSet) trimCaches() {
	inUse := map[string]bool{}
	s.mu.Lock()
	for _, a := range s.serving {
		inUse[a.cacheDir] = true
	}
	part := s.settings.CacheBytes(s.caches)
	spare := s.caches - len(inUse)
	limited := s.settings.CacheSize > 0
	s.mu.Unlock()
	root := s.template.CacheDir
	if !limited || root == "" {
		return
	}
	s.trimSaves(spare)
	for _, dir := range append(operators.Caches(root), root) {
		switch {
		case inUse[dir]:
			sandbox.TrimCache(dir, part)
		case spare > 0:
			spare--
			sandbox.TrimCache(dir, part)
		default:
			sandbox.TrimCache(dir, 0)
		}
	}
}

// serve implements operators.Config.Serve.
func (s *agentSet) serve(ctx context.Context, o *operators.Operator, checkKey func(ed25519.PublicKey) error) error {
	var err error
	for err == nil && ctx.Err() == nil {
		err = s.serveOnce(ctx, o, checkKey)
	}
	s.mu.Lock()
	delete(s.serving, o)
	s.mu.Unlock()
	if !o.Discovered && !slices.ContainsFunc(s.group.Named(), o.Same) { // The others have received its part.
		s.trimCaches()
	}
	return err
}

// serveOnce is like serve, but also ends when the agent's settings change.
func (s *agentSet) serveOnce(served context.Context, o *operators.Operator, checkKey func(ed25519.PublicKey) error) error {
	ctx, restart := context.WithCancel(served)
	defer restart()
	cfg, box := s.assign(o, restart)
	cfg.LeavesForGood = func() bool { return served.Err() != nil && s.hasLeft(o) }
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
