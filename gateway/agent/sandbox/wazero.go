package sandbox

import (
	"context"
	"fmt"
	"reflect"
	"runtime"
	"strings"
	"unsafe"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/api"
	"github.com/tetratelabs/wazero/experimental"

	"github.com/shardy-network/orchestrator/gateway/agent/sandbox/internal/native"
)

// sharedAllocator serves both the compiler and the interpreter. An allocator keeps one freed memory
// region for reuse, so with two allocators, the region kept by one would use up address space that
// the other needs.
var sharedAllocator = newAllocator()

// wazeroCompiler wraps wazero's compiler or its interpreter.
type wazeroCompiler struct {
	runtime wazero.Runtime
	cache   wazero.CompilationCache // nil if there is no cache
}

func newWazero(cfg childConfig, cache *nativeCode) (compiler, error) {
	config := wazero.NewRuntimeConfig().WithCoreFeatures(api.CoreFeaturesV2).WithMemoryLimitPages(cfg.maxPages)
	c := &wazeroCompiler{}
	if cfg.caching {
		c.cache = wazeroCache(cache)
		config = config.WithCompilationCache(c.cache)
	}
	c.runtime = wazero.NewRuntimeWithConfig(context.Background(), config)
	word := api.ValueTypeI32
	_, err := c.runtime.NewHostModuleBuilder(native.ImportModule).NewFunctionBuilder().
		WithGoFunction(api.GoFunc(wazeroOffer), []api.ValueType{word, word, word}, []api.ValueType{word}).
		Export(native.ImportName).Instantiate(context.Background())
	return c, err
}

// offerKey is the key of an instance's offerFunc in the context of its calls.
type offerKey struct{}

func wazeroOffer(ctx context.Context, values []uint64) {
	offer := ctx.Value(offerKey{}).(offerFunc)
	values[0] = uint64(offer(uint32(values[0]), uint32(values[1]), uint32(values[2])))
}

// wazeroCache returns a compilation cache that is backed by code. wazero's API offers only a
// directory, which the child cannot open, so this sets the unexported field behind that API. If a
// later wazero has no such field, nothing is cached, and TestCacheKeepsCompiledCode fails.
func wazeroCache(code *nativeCode) wazero.CompilationCache {
	cache := wazero.NewCompilationCache()
	field := reflect.Indirect(reflect.ValueOf(cache)).FieldByName("fileCache")
	if field.CanAddr() && reflect.TypeFor[*nativeCode]().AssignableTo(field.Type()) {
		reflect.NewAt(field.Type(), field.Addr().UnsafePointer()).Elem().Set(reflect.ValueOf(code))
	}
	return cache
}

func newInterpreter(cfg childConfig) compiler {
	config := wazero.NewRuntimeConfigInterpreter().WithCoreFeatures(api.CoreFeaturesV2).WithMemoryLimitPages(cfg.maxPages)
	return &wazeroCompiler{runtime: wazero.NewRuntimeWithConfig(context.Background(), config)}
}

func (c *wazeroCompiler) close() {
	ctx := context.Background()
	_ = c.runtime.Close(ctx)
	if c.cache != nil {
		_ = c.cache.Close(ctx)
	}
}

func (c *wazeroCompiler) compile(module []byte) (m code, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = engineError(p, ErrCompile)
		}
	}()
	ctx := context.Background()
	if len(module) > mebibyte {
		ctx = experimental.WithCompilationWorkers(ctx, min(runtime.NumCPU(), 4))
	}
	compiled, err := c.runtime.CompileModule(ctx, module)
	if err != nil {
		return nil, engineError(err, ErrCompile)
	}
	return &wazeroCode{runtime: c.runtime, compiled: compiled}, nil
}

type wazeroCode struct {
	runtime  wazero.Runtime // the runtime that compiled it
	compiled wazero.CompiledModule
}

func (c *wazeroCode) close() { _ = c.compiled.Close(context.Background()) }

func (c *wazeroCode) instantiate(initial *initialState, offer offerFunc) (i instance, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = engineError(p, ErrMemory) // wazero panics if the allocator returns no memory
		}
	}()
	if offer == nil && len(c.compiled.ImportedFunctions()) > 0 {
		return nil, fmt.Errorf("%w: the module has imports", ErrABI)
	}
	allocator := sharedAllocator
	if initial != nil {
		allocator = experimental.MemoryAllocatorFunc(func(_, _ uint64) experimental.LinearMemory {
			return sharedAllocator.Allocate(0, uint64(initial.pages)<<16)
		})
	}
	ctx := experimental.WithMemoryAllocator(context.Background(), allocator)
	m, err := c.runtime.InstantiateModule(ctx, c.compiled, wazero.NewModuleConfig().WithName("").WithStartFunctions())
	if err != nil {
		return nil, engineError("instantiate: "+err.Error(), ErrABI)
	}
	if initial != nil {
		if _, ok := m.Memory().Grow(initial.pages); !ok {
			_ = m.Close(ctx)
			return nil, fmt.Errorf("%w: cannot allocate %d pages", ErrMemory, initial.pages)
		}
	}
	return wazeroInstance{Module: m, offer: offer}, nil
}

type wazeroInstance struct {
	api.Module
	offer offerFunc
}

func (i wazeroInstance) close() { _ = i.Close(context.Background()) }

func (i wazeroInstance) memory() (memory, bool) {
	m := i.ExportedMemory("memory")
	if m == nil {
		return nil, false
	}
	// Size overflows for a memory of 4 GiB, and Read cannot return that much. The slice that it
	// returns has no spare capacity, so it is extended by hand.
	pages, _ := m.Grow(0)
	first, _ := m.Read(0, min(pages, 1))
	return unsafe.Slice(unsafe.SliceData(first), uint64(pages)<<16), true
}

func (i wazeroInstance) global(name string) global {
	if g := i.ExportedGlobal(name); g != nil {
		return g
	}
	return nil
}

func (i wazeroInstance) function(name, params, results string) func(args ...uint64) (uint64, error) {
	f := i.ExportedFunction(name)
	if f == nil || string(f.Definition().ParamTypes()) != params || string(f.Definition().ResultTypes()) != results {
		return nil
	}
	ctx := context.WithValue(context.Background(), offerKey{}, i.offer)
	return func(args ...uint64) (ret uint64, err error) {
		defer func() {
			if p := recover(); p != nil {
				err = engineError(p, ErrCrashed)
			}
		}()
		returned, err := f.Call(ctx, args...)
		if err != nil {
			return 0, wazeroFailure(err)
		}
		return returned[0], nil
	}
}

// wazeroFailure converts the error of a call to a trap or a worker failure. The trap constants use
// wazero's texts.
func wazeroFailure(err error) error {
	text, trace, _ := strings.Cut(err.Error(), "\n")
	text, _ = strings.CutPrefix(text, "wasm error: ")
	text = strings.TrimSpace(text)
	switch t := trap(text); t {
	case trapUnreachable, trapOverflow, trapDivision, trapConversion, trapMemory, trapTable, trapSignature:
		return tracedTrap{trap: t, functions: parseWazeroTrace(trace)}
	case "stack overflow":
		return ErrStackOverflow
	}
	return fmt.Errorf("%w: %s", ErrCrashed, text)
}
