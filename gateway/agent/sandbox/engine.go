package sandbox

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox/internal/native"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox/internal/vector"
)

// Wazero is the name of the engine that every build includes.
const Wazero = "wazero"

// compilers maps the name of each engine in this build to its constructor. A compiler uses the cache
// only if childConfig.caching is set.
var compilers = map[string]func(childConfig, *nativeCode) (compiler, error){Wazero: newWazero}

// Engines returns the names of the engines in this build, fastest first. All engines give the same
// results.
func Engines() []string {
	names := []string{}
	for name := range compilers {
		names = append(names, name)
	}
	slices.Sort(names) // alphabetical order happens to put the fastest first
	return names
}

// compiler is the child's interface to an engine. A compiler and everything that it creates are
// used by one goroutine.
type compiler interface {
	// compile returns ErrCompile for an invalid module.
	compile(module []byte) (code, error)
	close()
}

type code interface {
	// instantiate creates an instance without calling _start. It fails with ErrMemory or ErrABI.
	// If initial is not nil, it grows the memory to initial.pages, and any further growth MUST fail.
	// If offer is nil, a module with imports MUST be refused.
	instantiate(initial *initialState, offer offerFunc) (instance, error)
	close()
}

// instance is an instantiated module. Its lookup methods return nil or false if there is no
// matching export.
type instance interface {
	// function looks up an exported function by name and signature. A failed call MUST return a
	// trap for a deterministic failure, and otherwise an error that counts as a worker failure,
	// such as ErrStackOverflow.
	function(name, params, results string) func(args ...uint64) (uint64, error)
	// memory returns the exported memory itself, which is valid until the instance is closed or a
	// call grows the memory.
	memory() (memory, bool)
	global(name string) global
	close()
}

// memory is an instance's linear memory.
type memory []byte

// slice returns a part of the memory, or false if that part does not lie inside it.
func (m memory) slice(at, size uint64) ([]byte, bool) {
	if at+size > uint64(len(m)) {
		return nil, false
	}
	return m[at : at+size], true
}

// global is an exported global variable. A mutable one also implements counter.
type global interface {
	Type() byte
	Get() uint64
}

type counter interface {
	global
	Set(v uint64)
}

// trap is a failure that the WebAssembly specification makes deterministic. Its text is the same
// for every engine.
type trap string

func (t trap) Error() string { return string(t) }

const (
	trapUnreachable = trap("unreachable")
	trapOverflow    = trap("integer overflow")
	trapDivision    = trap("integer divide by zero")
	trapConversion  = trap("invalid conversion to integer")
	trapMemory      = trap("out of bounds memory access")
	trapTable       = trap("invalid table access")
	trapSignature   = trap("indirect call type mismatch")
)

// fuelGlobal is the name of the fuel counter that actors/workload/wasm adds to a module.
const fuelGlobal = "__shardy_fuel"

// engine compiles and runs modules inside the child.
type engine struct {
	config      childConfig
	cache       *nativeCode
	vectors     *vector.Set // nil if the CPU has no wide vectors
	compiler    compiler
	interpreter compiler // nil until a task needs it
	modules     map[[32]byte]*module
	programs    map[[32]byte]*program // by the names of their code

	last instanceKind // that of the previous task
	kept *job         // a reset instance of that kind, or nil; see reuse.go
}

// instanceKind identifies the instances that can replace each other.
type instanceKind struct {
	module *module
	code   code
}

func newEngine(cfg childConfig) (*engine, error) {
	open, ok := compilers[cfg.engine]
	if !ok {
		return nil, fmt.Errorf("%w: engine %q", ErrProtocol, cfg.engine)
	}
	cache := &nativeCode{}
	c, err := open(cfg, cache)
	if err != nil {
		return nil, err
	}
	return &engine{
		config:   cfg,
		cache:    cache,
		vectors:  vectorSet(cfg.vectorLevel),
		compiler: c,
		modules:  map[[32]byte]*module{},
		programs: map[[32]byte]*program{},
	}, nil
}

func (e *engine) close() {
	for name := range e.modules {
		e.drop(name)
	}
	e.closeUnused(nil)
	e.compiler.close()
	if e.interpreter != nil {
		e.interpreter.close()
	}
}

// run executes a task in a new or reset instance and passes the result to report. The output points
// into the instance's memory, and is valid only during that call.
func (e *engine) run(r runRequest, report func(Result) error) error {
	j, err := e.jobFor(r)
	if err != nil {
		return err
	}
	result, err := j.execute(r)
	if err == nil {
		err = report(result)
	}
	if err == nil && result.Status == OK && j.reset(r.shared) {
		e.kept = j
	} else {
		j.close()
	}
	return err
}

// jobFor returns an instance in its initial state. The caller must close or keep it.
func (e *engine) jobFor(r runRequest) (*job, error) {
	m, ok := e.modules[r.module]
	if !ok {
		return nil, fmt.Errorf("%w: %x", ErrNotLoaded, r.module)
	}
	code, err := e.codeFor(m.program, r)
	if err != nil {
		return nil, err
	}
	if len(r.shared) == 0 {
		e.forgetWeights()
	}
	kind := instanceKind{module: m, code: code}
	repeated := kind == e.last
	e.last = kind
	if j := e.kept; j != nil && repeated {
		e.kept = nil
		return j, nil
	}
	e.closeKept() // the memory limit allows for only one instance
	j := &job{}
	var offer offerFunc
	if m.adapted && !r.interpreter {
		j.steps = m.steps
		offer = j.offer
	}
	instance, err := code.instantiate(m.initial, offer)
	if err != nil {
		return nil, err
	}
	if err := j.bind(instance); err != nil {
		instance.close()
		return nil, err
	}
	if m.initial != nil {
		j.bindState(m.initial)
	}
	if m.adapted || repeated && m.reusable { // a reset would be wasted on a module that runs only once
		j.prepareReset()
	}
	return j, nil
}

func (e *engine) closeKept() {
	if e.kept != nil {
		e.kept.close()
		e.kept = nil
	}
}

// job holds an instance and the exports through which it is run.
type job struct {
	instance     instance
	alloc, start func(args ...uint64) (uint64, error)
	// begin and proceed replace start in a run with pauses. They are nil unless the module pauses.
	begin, proceed func(args ...uint64) (uint64, error)

	metered bool    // the module exports fuelGlobal
	fuel    counter // nil unless that export is a mutable i64
	state   global  // for a module built from a WASI program, the address of its WASI state; otherwise nil

	steps  *native.Runner // nil unless the instance offers steps; see offer.go
	offers int

	// These fields are set by bindState.
	data      []wasm.Segment
	variables []variable

	// These fields are set by prepareReset.
	resetGlobals func(args ...uint64) (uint64, error)
	cleaner      cleaner
	weights      wasm.Range // the protected pages; see weights.go
}

// The binary encodings of value types, from which signatures are built.
const i32, i64 = "\x7f", "\x7e"

func (j *job) bind(instance instance) error {
	j.instance = instance
	j.alloc = instance.function("shardy_alloc", i32, i32)
	j.start = instance.function("shardy_run", i32+i32, i64)
	j.state = instance.global(link.StateGlobal)
	switch _, ok := instance.memory(); {
	case !ok:
		return fmt.Errorf("%w: no exported memory", ErrABI)
	case j.alloc == nil:
		return fmt.Errorf("%w: no shardy_alloc(i32) -> i32", ErrABI)
	case j.start == nil:
		return fmt.Errorf("%w: no shardy_run(i32, i32) -> i64", ErrABI)
	}
	found := instance.global(fuelGlobal)
	j.metered = found != nil
	if fuel, ok := found.(counter); ok && fuel.Type() == i64[0] {
		j.fuel = fuel
	}
	j.bindPauses()
	return nil
}

func (j *job) memory() memory {
	m, _ := j.instance.memory() // bind has checked that there is one
	return m
}

// execute calls shardy_alloc and shardy_run. An error is a failure of this worker, not a result of
// the module.
func (j *job) execute(r runRequest) (Result, error) {
	switch {
	case r.unmetered && j.metered:
		return Result{}, fmt.Errorf("%w: metered module in an unmetered task", ErrUnmetered)
	case !r.unmetered && j.fuel == nil:
		return Result{}, fmt.Errorf("%w: no %s", ErrUnmetered, fuelGlobal)
	case !r.unmetered:
		j.fuel.Set(r.fuel)
	}
	if j.steps != nil {
		defer j.steps.Release()
	}
	if r.restores && j.begin == nil {
		return Result{}, fmt.Errorf("%w: the module does not pause", ErrABI)
	}
	if r.restores {
		ret, err := j.runWithPauses(r, nil)
		return j.conclude(ret, err, r)
	}
	size := uint64(len(r.shared)+len(r.input)) + r.sourceSize
	if size > math.MaxUint32 {
		return j.result(BadOutput, r, fmt.Sprintf("an input of %d bytes cannot lie inside the memory", size)), nil
	}
	at, err := j.alloc(size)
	if err != nil {
		return j.trapped(err, r)
	}
	at = uint64(uint32(at))
	input, ok := j.memory().slice(at, size)
	if !ok {
		return j.result(BadOutput, r, fmt.Sprintf("shardy_alloc(%d) returned %d, outside the memory", size, at)), nil
	}
	j.copyShared(input, r.shared)
	copy(input[len(r.shared):], r.input)
	if r.hasSource {
		if err := r.readSource(input[len(r.shared):]); err != nil {
			return Result{}, err
		}
	}
	var ret uint64
	if r.pauses && j.begin != nil {
		ret, err = j.runWithPauses(r, func() (uint64, error) { return j.begin(at, size) })
	} else {
		ret, err = j.start(at, size)
	}
	return j.conclude(ret, err, r)
}

// conclude converts the outcome of shardy_run.
func (j *job) conclude(ret uint64, err error, r runRequest) (Result, error) {
	if err != nil {
		return j.trapped(err, r)
	}
	start, length := ret>>32, uint64(uint32(ret))
	if length > r.maxOutput {
		return j.withProgramErrors(j.result(BadOutput, r,
			fmt.Sprintf("output of %d bytes, limit %d", length, r.maxOutput))), nil
	}
	output, ok := j.memory().slice(start, length)
	if !ok {
		return j.result(BadOutput, r, fmt.Sprintf("output [%d, +%d) lies outside the memory", start, length)), nil
	}
	result := j.result(OK, r, "")
	result.Output = output
	if r.keepErrors {
		result = j.withProgramErrors(result)
	}
	return result, nil
}

// result returns a Result with the fuel used. The counter is negative only if the fuel ran out, in
// which case the limit is reported.
func (j *job) result(status Status, r runRequest, detail string) Result {
	v := Result{Status: status, Detail: detail}
	if j.fuel != nil {
		v.FuelUsed = r.fuel - j.fuel.Get()
		if int64(j.fuel.Get()) < 0 {
			v.FuelUsed = r.fuel
		}
	}
	return v
}

// withProgramErrors adds the failure reason and the standard error output to the result of a module
// that was built from a WASI program. It leaves other results unchanged.
func (j *job) withProgramErrors(v Result) Result {
	if j.state == nil {
		return v
	}
	state, ok := j.memory().slice(uint64(uint32(j.state.Get())), link.StateBytes)
	if !ok {
		return v
	}
	end := link.ReadEnd(state)
	if v.Status == Trap {
		v.Detail = end.Cause(v.Detail)
	}
	v.Errors = end.Errors
	return v
}

func (j *job) trapped(err error, r runRequest) (Result, error) {
	t, ok := errors.AsType[trap](err)
	switch {
	case !ok:
		return Result{}, err
	case t == trapMemory && j.keepsWeights(): // wasmtime reports a write to a protected page as a trap.
		return Result{}, errWeightsWritten
	}
	result := j.result(Trap, r, string(t))
	if j.fuel != nil && int64(j.fuel.Get()) < 0 {
		result = j.result(OutOfFuel, r, fmt.Sprintf("fuel limit %d used up", r.fuel))
	}
	if traced, ok := errors.AsType[tracedTrap](err); ok && r.trace {
		result.Trace = traced.functions[:min(len(traced.functions), MaxTrace)]
	}
	return j.withProgramErrors(result), nil
}

// engineError converts an engine's error or panic. The result wraps ErrMemory if the text indicates a
// lack of memory, and kind otherwise.
func engineError(cause any, kind error) error {
	text := fmt.Sprint(cause)
	if mentionsMemory(text) {
		kind = ErrMemory
	}
	return fmt.Errorf("%w: %.1024s", kind, text)
}
