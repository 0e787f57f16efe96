package agent

import (
	"context"
	"fmt"
	"runtime/debug"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	"github.com/shardy-network/orchestrator/gateway/agent/sharing"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Task is a request to run a module on one chunk.
type Task struct {
	Job       string
	Slot      uint32
	Token     uint64
	Module    [32]byte
	Input     []byte
	Shared    *sandbox.Shared // placed before the input; may be nil
	FuelLimit uint64
	MaxOutput uint64        // in bytes; 0 selects the runner's default
	Timeout   time.Duration // 0 selects the runner's default

	source *sandbox.Source // takes the place of Input if that is large; see Config.Blocks
	wait   *coreWait       // nil for a benchmark
	// batch may be nil. Otherwise a SandboxPool returns the result of the batch's last task.
	batch  sandbox.Batch
	keeper sandbox.Keeper // nil for a benchmark
}

func (t Task) forSandbox() sandbox.Task {
	return sandbox.Task{
		Module:    t.Module,
		Shared:    t.Shared,
		Input:     t.Input,
		Source:    t.source,
		FuelLimit: t.FuelLimit,
		MaxOutput: t.MaxOutput,
		Timeout:   t.Timeout,
		Keeper:    t.keeper,
	}
}

// Result is the outcome of running a module on an input. It is deterministic: every machine
// computes the same Result.
type Result struct {
	Status eventv1.ResultStatus
	Fuel   uint64
	Output []byte // set only if Status is OK
	Proof  []byte // optional evidence for an additional proof system; at most 64 KiB
	// Cause and Stderr optionally explain a Status other than OK. They are clipped before they are sent.
	Cause, Stderr string

	release func() // nil unless Output counts against the memory budget; see releaseOutput
}

// Runner runs modules. Its methods MUST be safe for concurrent use: up to Config.Runners tasks run
// at once. An error from Run means that this worker could not run the task, not that the module is
// faulty.
type Runner interface {
	// Load prepares a module for Run. The caller has verified that name is the SHA-256 of module.
	// Loading a module again is cheap.
	Load(ctx context.Context, name [32]byte, module []byte) error
	Run(ctx context.Context, t Task) (Result, error)
}

// SandboxPool is a Runner that runs tasks in sandboxes, each of which has its own child process.
type SandboxPool struct {
	member *sharing.Member

	mu      sync.Mutex
	modules map[[32]byte]poolModule // for sandboxes that have not loaded a module yet; guarded by mu
	order   [][32]byte              // keys of modules, oldest first; guarded by mu
	size    int                     // total bytes in modules; guarded by mu
}

type poolModule struct {
	code   []byte
	memory uint64 // in bytes
}

func newPoolModule(code []byte) poolModule {
	pages, bounded := wasm.MemoryPages(code)
	if !bounded {
		return poolModule{code: code, memory: link.MaxMemory}
	}
	return poolModule{code: code, memory: uint64(pages) << 16}
}

// largeModule is the memory above which a module may need more than a sandbox's part of the budget.
const largeModule = 512 * mebibyte

// These constants limit the modules that a pool remembers.
const (
	maxPoolModules = 64
	maxPoolBytes   = 512 * mebibyte
)

// NewSandboxPool returns a pool of n sandboxes. Close ends their processes.
func NewSandboxPool(n int, cfg sandbox.Config) (*SandboxPool, error) {
	if n < 1 || n > 4096 {
		return nil, fmt.Errorf("%w: %d sandboxes, want 1 to 4096", ErrConfig, n)
	}
	member, err := sharing.NewSet(n).Join(1, cfg)
	if err != nil {
		return nil, err
	}
	return NewSharedPool(member), nil
}

// NewSharedPool returns a pool of one operator's part of a set of sandboxes. Close closes the member.
func NewSharedPool(member *sharing.Member) *SandboxPool {
	return &SandboxPool{member: member, modules: make(map[[32]byte]poolModule)}
}

// Confinement starts one child process and reports how it is confined. The others are alike.
func (p *SandboxPool) Confinement(ctx context.Context) (sandbox.Confinement, error) {
	var c sandbox.Confinement
	err := p.member.Do(ctx, sharing.UrgentCall, func(ctx context.Context, s *sandbox.Sandbox) (err error) {
		c, err = s.Confinement(ctx)
		return err
	})
	return c, err
}

// Load implements Runner. It compiles the module in one sandbox to detect errors. The other
// sandboxes compile it when they first need it.
func (p *SandboxPool) Load(ctx context.Context, name [32]byte, module []byte) error {
	err := p.member.Do(ctx, sharing.UrgentCall, func(ctx context.Context, s *sandbox.Sandbox) error {
		return s.Load(ctx, name, module)
	})
	if err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, ok := p.modules[name]; ok {
		return nil
	}
	p.size += len(module)
	for len(p.order) == maxPoolModules || p.size > maxPoolBytes {
		p.size -= len(p.modules[p.order[0]].code)
		delete(p.modules, p.order[0])
		p.order = p.order[1:]
	}
	p.modules[name] = newPoolModule(module)
	p.order = append(p.order, name)
	return nil
}

// Run implements Runner.
func (p *SandboxPool) Run(ctx context.Context, t Task) (Result, error) {
	urgent := t.wait == nil
	if urgent {
		t.wait = new(coreWait)
	}
	t.wait.begin()
	var r Result
	run := func(ctx context.Context, s *sandbox.Sandbox) (err error) {
		t.wait.end()
		r, err = p.runIn(ctx, s, t)
		if !urgent && len(r.Output) > maxSpareBytes { // This precedes the end of the call, which frees the task's budget.
			r.release = p.member.HoldOutput(uint64(len(r.Output)))
		}
		return err
	}
	var err error
	if urgent {
		err = p.member.DoBenchmark(ctx, p.memoryOf(t.Module), run)
	} else {
		err = p.member.DoTask(ctx, p.memoryOf(t.Module), run)
	}
	return r, err
}

// releaseOutput returns the memory of a dropped output to the system, and then calls its Result.release, which may be nil.
// An idle worker allocates too little to start a collection. releaseOutput does not block.
func releaseOutput(release func()) {
	if release == nil {
		return
	}
	go func() {
		debug.FreeOSMemory()
		release()
	}()
}

// memoryOf returns the most memory in bytes that a module can take. A task's own statement could be false.
func (p *SandboxPool) memoryOf(name [32]byte) uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	if m, ok := p.modules[name]; ok {
		return m.memory
	}
	return link.MaxMemory // The module may be loaded again while the task waits.
}

func (p *SandboxPool) runIn(ctx context.Context, s *sandbox.Sandbox, t Task) (Result, error) {
	p.mu.Lock()
	module, ok := p.modules[t.Module]
	p.mu.Unlock()
	if !ok {
		return Result{}, fmt.Errorf("%w: %x", sandbox.ErrNotLoaded, t.Module)
	}
	if module.memory > largeModule { // The task's budget does not cover the shared data of an earlier one.
		s.Trim(maxSpareBytes, t.Shared)
	}
	if !s.Loaded(t.Module) { // Load hashes the module, which takes longer than a small task
		if err := s.Load(ctx, t.Module, module.code); err != nil {
			return Result{}, err
		}
	}
	r, err := s.RunBatch(ctx, t.forSandbox(), t.batch)
	if err != nil {
		return Result{}, err
	}
	return resultOf(r), nil
}

func resultOf(r sandbox.Result) Result {
	return Result{Status: statusOf(r.Status), Fuel: r.FuelUsed, Output: r.Output, Cause: r.Detail, Stderr: r.Errors}
}

func statusOf(s sandbox.Status) eventv1.ResultStatus {
	switch s {
	case sandbox.OK:
		return eventv1.ResultStatus_RESULT_STATUS_OK
	case sandbox.Trap:
		return eventv1.ResultStatus_RESULT_STATUS_TRAP
	case sandbox.OutOfFuel:
		return eventv1.ResultStatus_RESULT_STATUS_OUT_OF_FUEL
	}
	return eventv1.ResultStatus_RESULT_STATUS_BAD_OUTPUT
}

// Close kills the child processes. Running tasks fail.
func (p *SandboxPool) Close() error {
	p.member.Close()
	return nil
}
