//go:build wasmtime

package sandbox

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"runtime"

	"github.com/bytecodealliance/wasmtime-go/v48"
)

// Wasmtime is the name of the faster engine. It is included in builds with -tags wasmtime, which
// need a C compiler and download an additional 65 MB.
const Wasmtime = "wasmtime"

func init() { compilers[Wasmtime] = newWasmtime }

type wasmtimeCompiler struct {
	engine   *wasmtime.Engine
	maxPages uint32
	cache    *nativeCode // nil if there is no cache
}

func newWasmtime(cfg childConfig, cache *nativeCode) (compiler, error) {
	config := wasmtime.NewConfig()
	// A 1 MiB stack fits into a thread's stack, which has at least 2 MiB. It is also what browsers
	// provide, and validated modules need less.
	config.SetMaxWasmStack(mebibyte)
	// Modules are WebAssembly 2.0. wasmtime enables later proposals by default, and some of them relax the type rules,
	// so a trial would pass a module that other engines refuse.
	config.SetWasmGC(false)
	config.SetWasmFunctionReferences(false)
	config.SetWasmExceptions(false)
	config.SetWasmWideArithmetic(false)
	config.SetWasmRelaxedSIMD(false)
	config.SetWasmThreads(false)
	config.SetWasmMemory64(false)
	config.SetWasmMultiMemory(false)
	config.SetWasmTailCall(false)
	config.SetMemoryInitCOWSet(false) // It needs memfd_create, with which a child could exceed its memory limit.
	c := &wasmtimeCompiler{engine: wasmtime.NewEngineWithConfig(config), maxPages: cfg.maxPages}
	if cfg.caching {
		c.cache = cache
	}
	return c, nil
}

func (c *wasmtimeCompiler) close() { c.engine.Close() }

func (c *wasmtimeCompiler) compile(module []byte) (code, error) {
	m, err := c.cachedOrCompiled(module)
	if err != nil {
		return nil, engineError(err, ErrCompile)
	}
	for _, e := range m.Exports() {
		if t := e.Type().MemoryType(); t != nil && t.Minimum() > uint64(c.maxPages) {
			m.Close()
			return nil, fmt.Errorf("%w: memory of %d pages, limit %d", ErrCompile, t.Minimum(), c.maxPages)
		}
	}
	return &wasmtimeCode{c.engine, m}, nil
}

func (c *wasmtimeCompiler) cachedOrCompiled(module []byte) (*wasmtime.Module, error) {
	if c.cache == nil {
		return wasmtime.NewModule(c.engine, module)
	}
	key := sha256.Sum256(module)
	if code, ok := c.cache.lookup(key); ok {
		return wasmtime.NewModuleDeserialize(c.engine, code) // fails for another version or CPU
	}
	m, err := wasmtime.NewModule(c.engine, module)
	if err != nil {
		return nil, err
	}
	if code, err := m.Serialize(); err == nil {
		_ = c.cache.Add(key, bytes.NewReader(code)) // Reading from memory cannot fail.
	}
	return m, nil
}

type wasmtimeCode struct {
	engine *wasmtime.Engine
	module *wasmtime.Module
}

func (c *wasmtimeCode) close() { c.module.Close() }

func (c *wasmtimeCode) instantiate(initial *initialState, offer offerFunc) (instance, error) {
	store := wasmtime.NewStore(c.engine)
	var imports []wasmtime.AsExtern
	if offer != nil {
		imports = append(imports, wasmtime.WrapFunc(store, func(first, end, stack int32) int32 {
			return int32(offer(uint32(first), uint32(end), uint32(stack)))
		}))
	}
	i, err := wasmtime.NewInstance(store, c.module, imports)
	if err != nil {
		store.Close()
		return nil, engineError(err, ErrABI)
	}
	if initial != nil {
		const unlimited = -1
		store.Limiter(int64(initial.pages)<<16, unlimited, unlimited, unlimited, unlimited)
		if _, err := i.GetExport(store, "memory").Memory().Grow(store, uint64(initial.pages)); err != nil {
			store.Close()
			return nil, engineError(err, ErrMemory)
		}
	}
	return &wasmtimeInstance{store: store, instance: i}, nil
}

type wasmtimeInstance struct {
	store    *wasmtime.Store
	instance *wasmtime.Instance
	region   memory // nil until it is looked up
}

func (i *wasmtimeInstance) close() { i.store.Close() }

func (i *wasmtimeInstance) memory() (memory, bool) {
	if i.region == nil {
		e := i.instance.GetExport(i.store, "memory")
		if e == nil || e.Memory() == nil {
			return nil, false
		}
		i.region = e.Memory().UnsafeData(i.store) // The slice stays valid, because a validated module's memory never grows.
		adviseHugePages(i.region)
	}
	return i.region, true
}

func (i *wasmtimeInstance) global(name string) global {
	e := i.instance.GetExport(i.store, name)
	if e == nil || e.Global() == nil {
		return nil
	}
	t := e.Global().Type(i.store)
	g := wasmtimeGlobal{store: i.store, Global: e.Global(), kind: typeByte(t.Content())}
	if t.Mutable() {
		return wasmtimeCounter{g}
	}
	return g
}

type wasmtimeGlobal struct {
	store *wasmtime.Store
	*wasmtime.Global
	kind byte
}

func (g wasmtimeGlobal) Type() byte { return g.kind }

func (g wasmtimeGlobal) Get() uint64 { return integer(g.Global.Get(g.store).Get()) }

type wasmtimeCounter struct{ wasmtimeGlobal }

func (c wasmtimeCounter) Set(v uint64) {
	value := wasmtime.ValI64(int64(v))
	if c.kind == i32[0] {
		value = wasmtime.ValI32(int32(v))
	}
	_ = c.Global.Set(c.store, value) // fails only for other types, which are never set
}

// typeByte returns the binary encoding of a value type, or 0 for a type that the job interface does
// not use.
func typeByte(t *wasmtime.ValType) byte {
	switch t.Kind() {
	case wasmtime.KindI32:
		return 0x7f
	case wasmtime.KindI64:
		return 0x7e
	}
	return 0
}

func integer(v any) uint64 {
	switch v := v.(type) {
	case int32:
		return uint64(uint32(v))
	case int64:
		return uint64(v)
	}
	return 0
}

func (i *wasmtimeInstance) function(name, params, results string) func(args ...uint64) (uint64, error) {
	f := i.instance.GetFunc(i.store, name)
	if f == nil || typeBytes(f.Type(i.store).Params()) != params || typeBytes(f.Type(i.store).Results()) != results {
		return nil
	}
	return func(args ...uint64) (uint64, error) {
		given := make([]any, len(args))
		for i, a := range args {
			if given[i] = int64(a); params[i] == 0x7f {
				given[i] = int32(a)
			}
		}
		returned, err := f.Call(i.store, given...)
		if err != nil {
			return 0, wasmtimeFailure(err)
		}
		return integer(returned), nil
	}
}

func typeBytes(list []*wasmtime.ValType) string {
	b := make([]byte, len(list))
	for i, t := range list {
		b[i] = typeByte(t)
	}
	return string(b)
}

var wasmtimeTraps = map[wasmtime.TrapCode]error{
	wasmtime.StackOverflow:          ErrStackOverflow,
	wasmtime.MemoryOutOfBounds:      trapMemory,
	wasmtime.TableOutOfBounds:       trapTable,
	wasmtime.IndirectCallToNull:     trapTable,
	wasmtime.BadSignature:           trapSignature,
	wasmtime.IntegerOverflow:        trapOverflow,
	wasmtime.IntegerDivisionByZero:  trapDivision,
	wasmtime.BadConversionToInteger: trapConversion,
	wasmtime.UnreachableCodeReached: trapUnreachable,
}

func wasmtimeFailure(err error) error {
	t, ok := errors.AsType[*wasmtime.Trap](err)
	if !ok || t.Code() == nil || wasmtimeTraps[*t.Code()] == nil {
		return fmt.Errorf("%w: %.256s", ErrCrashed, err)
	}
	failure := wasmtimeTraps[*t.Code()]
	kind, ok := errors.AsType[trap](failure)
	if !ok {
		return failure
	}
	traced := tracedTrap{trap: kind}
	for _, frame := range t.Frames() {
		traced.functions = append(traced.functions, frame.FuncIndex())
	}
	runtime.KeepAlive(t) // The frames point into the trap, which a finalizer frees.
	return traced
}
