// Package sandbox runs WebAssembly modules in a child process, which it kills and replaces when a
// limit is exceeded. No module can therefore block, crash or starve the calling process.
//
// A [Sandbox] has one child and runs one task at a time; concurrent calls wait. The only way to
// stop a running task is to kill the child. [Sandbox.RunBatch] passes several tiny tasks to the
// child in one request.
//
// The child has an empty environment and needs nothing but its three pipes. On Linux it has limits
// on memory and CPU time, and is confined with Landlock and seccomp before it receives a module. On
// Windows a job object limits it. On other systems, timeouts are the only protection.
package sandbox

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shardy-network/orchestrator/events/blocks"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox/internal/native"
)

// Status is the outcome of running a module on an input. Every status is deterministic, so honest
// workers agree on it.
type Status uint8

const (
	// OK means that shardy_run returned an output that lies inside the memory and within the output
	// limit.
	OK Status = 1
	// Trap means that the module trapped, for example on unreachable, a division by zero or an
	// out-of-bounds access.
	Trap Status = 2
	// OutOfFuel means that the module exceeded its fuel limit. FuelUsed then equals the limit.
	OutOfFuel Status = 3
	// BadOutput means that the module returned a pointer outside its memory, or more bytes than
	// allowed.
	BadOutput Status = 4
)

func (s Status) String() string {
	switch s {
	case OK:
		return "ok"
	case Trap:
		return "trap"
	case OutOfFuel:
		return "out_of_fuel"
	case BadOutput:
		return "bad_output"
	}
	return fmt.Sprintf("status_%d", uint8(s))
}

// Task is a request to run a loaded module on one chunk. Every task starts from the state of a new
// instance.
type Task struct {
	Module [32]byte // SHA-256 of the bytes given to Load
	Input  []byte   // at most Config.MaxPayload bytes
	// Source, if set, is a large input that takes the place of Input. Such a task runs alone, and Timeout begins when
	// all of its input has arrived.
	Source *Source
	// Sink, if set, receives the output of a successful run in place of Result.Output. Such a task runs alone.
	Sink Sink
	// Shared, if set, is data that many tasks have in common. It is placed before Input. The child
	// keeps the most recent one.
	Shared *Shared

	// FuelLimit is the fuel that the run may use. The module must have been metered by
	// actors/workload/wasm.
	FuelLimit uint64
	// Unmetered runs a module that has no fuel counter. FuelUsed stays zero, and Timeout is the
	// only limit. It is meant for reference runs of an original module. With a metered module, the
	// task fails with ErrUnmetered.
	Unmetered bool
	// MaxOutput is the output limit in bytes. It affects the status (BadOutput), so all replicas of
	// a job must use the same value. Zero means DefaultMaxOutput. It must not exceed
	// Config.MaxPayload, unless that is as large as Config.MaxModuleMemory.
	MaxOutput uint64
	// Timeout limits the run itself, excluding the start of the child and compilation. Zero means
	// Config.RunTimeout.
	Timeout time.Duration
	// Interpreter runs the module in wazero's interpreter, which is about 300 times slower.
	Interpreter bool
	// KeepErrors sets Result.Errors for a run that succeeds, too.
	KeepErrors bool
	// Trace requests Result.Trace.
	Trace bool
	// Keeper, if set, can save and restore the task if its module pauses.
	Keeper Keeper

	restores bool // the run begins with an image
}

// MaxShared is the maximum size of shared data, in bytes. The module's memory must be larger than
// its shared data.
const MaxShared = blocks.MaxShared

// Shared is data that many tasks have in common.
type Shared struct {
	Name [32]byte // identifies the content; different content must have a different name
	Size uint64   // total bytes in all parts, at most MaxShared
	// Load yields the parts of the data in order. It is called only if the child does not have the
	// data, and an error from it fails the run. It may reuse a part's buffer for the next part.
	Load func(context.Context) iter.Seq2[[]byte, error]
}

// Result is the deterministic outcome of a task, which verdicts are based on.
type Result struct {
	Status   Status
	FuelUsed uint64 // equals the limit if Status is OutOfFuel
	Output   []byte // set when Status is OK; owned by the caller
	Detail   string // human-readable; the same on every machine, but not part of any checksum
	// Errors is the beginning and end of a WASI program's standard error, if it failed or Task.KeepErrors is set. After
	// a failure, the end of standard output follows; see link.SplitErrors.
	Errors string
	// Trace holds the indices of the innermost functions that were active when a WASI program trapped or ran out of
	// fuel, innermost first. Unlike the other fields, it may depend on the engine.
	Trace []uint32
}

// Sandbox runs tasks in one child process, which is started on first use and replaced after a
// failure. Its methods are safe for concurrent use, and calls that need the child run one at a
// time.
type Sandbox struct {
	cfg Config

	// token is a lock that guards child. It is a channel, so that waiting for it can be cancelled:
	// receive to acquire it, and send to release it.
	token  chan struct{}
	child  *child
	pauses uint64 // counts the pauses of all tasks; guarded by token

	group   *processGroup
	modules *moduleSet
	used    atomic.Int64                         // in nanoseconds; see TimeUsed
	shared  atomic.Uint64                        // see SharedBytes
	meter   atomic.Pointer[func() time.Duration] // see TimeRunning; nil between requests

	mu     sync.Mutex
	closed bool
	abort  context.CancelCauseFunc // cancels the call that holds the token; nil between calls
}

// New returns a sandbox. The child process is started on first use.
func New(cfg Config) (*Sandbox, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	return newSandbox(cfg), nil
}

// newSandbox returns a sandbox with a configuration whose defaults are set.
func newSandbox(cfg Config) *Sandbox {
	s := &Sandbox{cfg: cfg, token: make(chan struct{}, 1), modules: newModuleSet(cfg.MaxModules)}
	s.group = new(processGroup)
	if cfg.Background {
		// A worker has a session for each core, so the weight of one must be far below that of a process with this Nice.
		s.group.priority.nice = min(2*cfg.Nice, 19)
	}
	s.token <- struct{}{}
	return s
}

// Load compiles a module in the child and keeps it for later tasks. Beyond Config.MaxModules, the
// least recently used module is evicted. If the child is replaced, a loaded module is compiled
// again for its next task. Loading a module again does not recompile it. The sandbox keeps the
// slice, so the caller must not modify it.
//
// Load returns ErrTooLarge, ErrDigest if name is not the SHA-256 of module, ErrCompile, or a
// failure of the child. If compilation exceeds Config.CompileTimeout, the error matches both
// ErrCompile and ErrTimeout.
func (s *Sandbox) Load(ctx context.Context, name [32]byte, module []byte) error {
	if len(module) > s.cfg.MaxModuleBytes {
		return fmt.Errorf("%w: module of %d bytes, limit %d", ErrTooLarge, len(module), s.cfg.MaxModuleBytes)
	}
	if sha256.Sum256(module) != name {
		return fmt.Errorf("%w: the module's SHA-256 is not %x", ErrDigest, name)
	}
	ctx, done, err := s.acquire(ctx)
	if err != nil {
		return err
	}
	defer done()
	return s.load(ctx, name, module)
}

// Reload compiles a loaded module again if the child has been replaced. Run does that too, but the end of its context
// would then discard the compilation. Reload returns ErrNotLoaded, or the errors of Load.
func (s *Sandbox) Reload(ctx context.Context, name [32]byte) error {
	ctx, done, err := s.acquire(ctx)
	if err != nil {
		return err
	}
	defer done()
	module, ok := s.modules.use(name)
	if !ok {
		return fmt.Errorf("%w: %x", ErrNotLoaded, name)
	}
	return s.load(ctx, name, module)
}

// Run runs a task in the child and waits for it. If the error is nil, the Result is determined by
// the module and the task alone.
//
// ErrTask, ErrTooLarge, ErrNotLoaded, ErrUnmetered and ErrABI reject the task itself. Any other
// error is a failure of this worker: ErrTimeout, ErrMemory, ErrStackOverflow, ErrKilled,
// ErrCrashed, ErrCompile, ErrClosed or the cause of ctx. If such a failure interrupts the run, the
// child has been killed and reaped by the time Run returns.
func (s *Sandbox) Run(ctx context.Context, t Task) (Result, error) { return s.RunBatch(ctx, t, nil) }

// RunBatch runs t, and then as many tasks of b as fit into BatchTime. It returns what [Sandbox.Run] would for the task
// that was in progress when the batch ended, whose Timeout counts from that moment. The end of ctx kills the child, so
// ctx should stand for t until b.End is called, and for the task in progress afterwards. b may be nil.
func (s *Sandbox) RunBatch(ctx context.Context, t Task, b Batch) (Result, error) {
	t, err := s.checkTask(t)
	if err != nil {
		return Result{}, err
	}
	ctx, done, err := s.acquire(ctx)
	if err != nil {
		return Result{}, err
	}
	defer done()
	module, ok := s.modules.use(t.Module)
	if !ok {
		return Result{}, fmt.Errorf("%w: %x", ErrNotLoaded, t.Module)
	}
	if t.Keeper != nil {
		if image := t.Keeper.Restore(); image != nil {
			defer image.Close()
			return s.restore(ctx, t, module, image)
		}
	}
	if len(t.Input) > maxInline {
		t.Source = sourceOf(t.Input)
	}
	if t.Source != nil || t.Sink != nil {
		b = nil
	}
	mayKeepWeights := t.Shared != nil && s.child != nil && s.child.shared == t.Shared.Name
	if err := s.prepareChild(ctx, t, module); err != nil {
		return Result{}, err
	}
	pausesBefore := s.pauses
	var result Result
	if tasks := s.takeBatch(t, b); len(tasks) == 0 {
		result, err = s.runAlone(ctx, t)
	} else {
		results, failure := s.sendBatch(ctx, tasks)
		b.End(results)
		if failure != nil { // Any of the tasks may be the cause, so none is blamed.
			return s.run(ctx, t, module)
		}
		t = tasks[len(results)]
		mayKeepWeights = mayKeepWeights || t.Shared != nil && len(results) > 0
		result, err = s.awaitVerdict(ctx, t, noFrame)
	}
	// A module that pauses is no network, and its keeper may have a save.
	if mayKeepWeights && s.pauses == pausesBefore && (errors.Is(err, ErrCrashed) || errors.Is(err, ErrKilled)) { // See weights.go.
		return s.run(ctx, t, module)
	}
	return result, err
}

// run makes one attempt at a task on its own. The caller holds s.token.
func (s *Sandbox) run(ctx context.Context, t Task, module []byte) (Result, error) {
	if err := s.prepareChild(ctx, t, module); err != nil {
		return Result{}, err
	}
	return s.runAlone(ctx, t)
}

// runAlone runs a task from its input in a prepared child. The caller holds s.token.
func (s *Sandbox) runAlone(ctx context.Context, t Task) (Result, error) {
	if t.Source != nil {
		return s.runFromSource(ctx, t)
	}
	return s.awaitVerdict(ctx, t, frameRun, t.header(), t.Input)
}

// prepareChild makes sure that a child has a task's module and shared data. The caller holds s.token.
func (s *Sandbox) prepareChild(ctx context.Context, t Task, module []byte) error {
	if err := s.load(ctx, t.Module, module); err != nil {
		return err
	}
	return s.sendShared(ctx, t.Shared)
}

// awaitVerdict sends a request, and waits for the result of t within its time limit. The caller holds s.token.
func (s *Sandbox) awaitVerdict(ctx context.Context, t Task, kind byte, parts ...[]byte) (Result, error) {
	ctx, cancel := s.withLimit(ctx, t.Timeout)
	defer cancel()
	return s.runToEnd(ctx, t, kind, parts...)
}

// decodeReply decodes the payload of a frameVerdict.
func (s *Sandbox) decodeReply(ctx context.Context, t Task, reply []byte) (Result, error) {
	if len(reply) == 0 {
		return Result{}, fmt.Errorf("%w: empty verdict", ErrProtocol)
	}
	s.logFallbacks(ctx, t.Module, native.Fallback(reply[0]))
	return decodeVerdict(reply[1:])
}

// Loaded reports whether a module can be run without loading it first. It does not wait for a
// running task. A concurrent Load may evict the module right afterwards, in which case Run returns
// ErrNotLoaded.
func (s *Sandbox) Loaded(name [32]byte) bool { return s.modules.has(name) }

// Forget unloads a module. The child frees it when it next compiles a module.
func (s *Sandbox) Forget(name [32]byte) { s.modules.remove(name) }

// SharedBytes returns the size of the shared data that the child keeps between tasks. It does not wait for a running task.
func (s *Sandbox) SharedBytes() uint64 { return s.shared.Load() }

// Trim ends the child if it keeps more than limit bytes of shared data other than needed, which may be nil. The modules
// stay loaded. Trim does nothing while another call is in progress.
func (s *Sandbox) Trim(limit uint64, needed *Shared) {
	select {
	case <-s.token:
	default:
		return
	}
	defer func() { s.token <- struct{}{} }()
	if s.SharedBytes() > limit && (needed == nil || needed.Name != s.child.shared) {
		s.stopChild()
	}
}

// Close kills the child. A call in progress, and every later Load or Run, returns ErrClosed. Close
// may be called more than once.
func (s *Sandbox) Close() error {
	s.mu.Lock()
	s.closed = true
	if s.abort != nil {
		s.abort(ErrClosed)
	}
	s.mu.Unlock()
	<-s.token
	defer func() { s.token <- struct{}{} }()
	s.stopChild()
	return nil
}

func (s *Sandbox) checkTask(t Task) (Task, error) {
	if t.MaxOutput == 0 {
		t.MaxOutput = DefaultMaxOutput
	}
	if t.Timeout == 0 {
		t.Timeout = s.cfg.RunTimeout
	}
	size := uint64(len(t.Input))
	if t.Source != nil {
		t.Input = nil
		size = t.Source.Size
	}
	switch {
	case size > s.cfg.MaxPayload:
		return t, fmt.Errorf("%w: input of %d bytes, limit %d", ErrTooLarge, size, s.cfg.MaxPayload)
	case t.Shared != nil && t.Shared.Size > MaxShared:
		return t, fmt.Errorf("%w: shared data of %d bytes, limit %d", ErrTooLarge, t.Shared.Size, uint64(MaxShared))
	case min(t.MaxOutput, s.cfg.MaxModuleMemory) > s.cfg.MaxPayload: // An output lies in the module's memory.
		return t, fmt.Errorf("%w: output limit %d exceeds %d", ErrTask, t.MaxOutput, s.cfg.MaxPayload)
	case t.Timeout < 0:
		return t, fmt.Errorf("%w: negative timeout", ErrTask)
	case t.FuelLimit > MaxFuel:
		return t, fmt.Errorf("%w: fuel limit %d exceeds %d", ErrTask, t.FuelLimit, uint64(MaxFuel))
	case t.Unmetered && t.FuelLimit != 0:
		return t, fmt.Errorf("%w: unmetered task with a fuel limit", ErrTask)
	}
	return t, nil
}

// acquire locks the sandbox by receiving s.token. It returns a context that also ends when the
// sandbox is closed, and a function that releases the lock.
func (s *Sandbox) acquire(ctx context.Context) (context.Context, func(), error) {
	if ctx.Err() != nil { // The select could choose the token, and the first exchange would then kill the child.
		return nil, nil, context.Cause(ctx)
	}
	select {
	case <-s.token:
	case <-ctx.Done():
		return nil, nil, context.Cause(ctx)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		s.token <- struct{}{}
		return nil, nil, ErrClosed
	}
	ctx, cancel := context.WithCancelCause(ctx)
	s.abort = cancel
	return ctx, func() {
		s.mu.Lock()
		s.abort = nil
		s.mu.Unlock()
		cancel(nil)
		s.token <- struct{}{}
	}, nil
}

// load makes sure that a child is running and has compiled the module. The caller holds s.token.
func (s *Sandbox) load(ctx context.Context, name [32]byte, module []byte) error {
	if err := s.ensureChild(ctx); err != nil {
		return err
	}
	if s.child.loaded[name] {
		if _, ok := s.modules.use(name); !ok { // It was forgotten, but the child has not freed it yet.
			s.modules.evictFor(name, len(module))
			s.modules.put(name, module)
		}
		return nil
	}
	s.modules.evictFor(name, len(module))
	if err := s.dropEvicted(ctx); err != nil {
		return err
	}
	if err := s.compile(ctx, name, module); err != nil {
		return err
	}
	s.modules.put(name, module)
	s.child.loaded[name] = true
	return nil
}

// sendShared makes sure that the child has a task's shared data. The caller holds s.token.
func (s *Sandbox) sendShared(ctx context.Context, x *Shared) error {
	if x == nil || s.child.shared == x.Name {
		return nil
	}
	s.child.shared = [32]byte{} // the child discards its old data now
	s.shared.Store(x.Size)
	if _, err := s.exchange(ctx, frameShare, binary.LittleEndian.AppendUint64(nil, x.Size)); err != nil {
		return fmt.Errorf("shared data: %w", err)
	}
	size := uint64(0)
	for part, err := range x.Load(ctx) {
		if err != nil {
			return fmt.Errorf("shared data: %w", err)
		}
		size += uint64(len(part))
		if size > x.Size {
			break
		}
		for piece := range slices.Chunk(part, maxInline) {
			if _, err := s.exchange(ctx, framePart, piece); err != nil {
				return fmt.Errorf("shared data: %w", err)
			}
		}
	}
	if size != x.Size {
		return fmt.Errorf("%w: shared data of %d bytes, want %d", ErrTask, size, x.Size)
	}
	s.child.shared = x.Name
	return nil
}

// dropEvicted makes the child free the modules that are no longer in s.modules. The caller holds
// s.token.
func (s *Sandbox) dropEvicted(ctx context.Context) error {
	for name := range s.child.loaded {
		if s.modules.has(name) {
			continue
		}
		if _, err := s.exchange(ctx, frameDrop, name[:]); err != nil {
			return fmt.Errorf("drop: %w", err)
		}
		delete(s.child.loaded, name)
	}
	return nil
}

// ensureChild starts a child if there is none or the last one has exited. The caller holds s.token.
func (s *Sandbox) ensureChild(ctx context.Context) error {
	if s.child != nil && s.child.alive() {
		return nil
	}
	s.stopChild()
	if err := context.Cause(ctx); err != nil {
		return err
	}
	if s.cfg.CacheDir != "" {
		if err := os.MkdirAll(s.cfg.codeDir(), 0o700); err != nil {
			return fmt.Errorf("%w: open compilation cache: %w", ErrStart, err)
		}
	}
	c, err := startChild(s.cfg, s.group)
	if err != nil {
		return err
	}
	s.child = c
	begin, cancel := s.withLimit(ctx, s.cfg.StartTimeout)
	defer cancel()
	response, err := s.exchange(begin, frameConfig, s.cfg.encode())
	if err != nil {
		s.stopChild() // Even after a refusal, a child whose confinement is unknown must not be used.
		return fmt.Errorf("%w: %w", ErrStart, err)
	}
	return s.checkConfinement(response)
}

// exchange sends a request and returns the payload of the response. It stops the child after any
// error other than a refusal (see isRefusal). The caller holds s.token.
func (s *Sandbox) exchange(ctx context.Context, kind byte, parts ...[]byte) ([]byte, error) {
	defer s.startMeter()()
	s.group.addRequests(1)
	defer s.group.addRequests(-1)
	reply, err := s.child.roundTrip(ctx, kind, parts...)
	if err != nil && !isRefusal(err) {
		s.stopChild()
	}
	return reply, err
}

// stopChild kills and reaps the child, if there is one.
func (s *Sandbox) stopChild() {
	if s.child != nil {
		s.child.stop()
		s.child = nil
		s.shared.Store(0)
	}
}
