//go:build wasmtime

package sandbox

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"runtime"

	"github.com/bytecodealliance/wasmtime-go/v44"
)

// Wasmtime is the name of the faster engine. It is included in builds with -tags wasmtime, which
// need a C compiler and download an additional 65 MB.
const Wasmtime = "wasmtime"

func init() { compilers[Wasmtime] = newWasmtime }

type wasmtimeCompiler struct {
	engine   *wasmtime.Engine
	maxPages uint32
	cache    string // directory of compiled code; empty if there is no cache
}

func newWasmtime(cfg childConfig) (compiler, error) {
	config := wasmtime.NewConfig()
	// A 1 MiB stack fits into a thread's stack, which has at least 2 MiB. It is also what browsers
	// provide, and validated modules need less.
	config.SetMaxWasmStack(mebibyte)
	config.SetWasmRelaxedSIMD(false)
	config.SetWasmThreads(false)
	config.SetWasmMemory64(false)
	config.SetWasmMultiMemory(false)
	config.SetWasmTailCall(false)
	c := &wasmtimeCompiler{engine: wasmtime.NewEngineWithConfig(config), maxPages: cfg.maxPages}
	if cfg.cacheDir != "" {
		c.cache = filepath.Join(cfg.cacheDir, "wasmtime-44-"+runtime.GOARCH)
		if err := os.MkdirAll(c.cache, 0o700); err != nil {
			return nil, fmt.Errorf("open compilation cache: %w", err)
		}
	}
	return c, nil
}

func (c *wasmtimeCompiler) close() { c.engine.Close() }

func (c *wasmtimeCompiler) compile(module []byte) (code, error) {
	file := filepath.Join(c.cache, fmt.Sprintf("%x", sha256.Sum256(module)))
	if m := c.loadCached(file); m != nil {
		return &wasmtimeCode{c.engine, m}, nil
	}
	m, err := wasmtime.NewModule(c.engine, module)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrCompile, err)
	}
	for _, e := range m.Exports() {
		if t := e.Type().MemoryType(); t != nil && t.Minimum() > uint64(c.maxPages) {
			m.Close()
			return nil, fmt.Errorf("%w: memory of %d pages, limit %d", ErrCompile, t.Minimum(), c.maxPages)
		}
	}
	if c.cache != "" {
		if b, err := m.Serialize(); err == nil {
			_ = writeCached(file, b) // a cache error, such as a full disk, must not fail the module
		}
	}
	return &wasmtimeCode{c.engine, m}, nil
}

// loadCached returns the code that an earlier child compiled, or nil if the file is missing or
// unusable.
func (c *wasmtimeCompiler) loadCached(file string) *wasmtime.Module {
	if c.cache == "" {
		return nil
	}
	if !checksumValid(file) {
		return nil
	}
	m, err := wasmtime.NewModuleDeserializeFile(c.engine, file)
	if err != nil { // for example, compiled for a different CPU
		return nil
	}
	return m
}

// Each cache file ends with a CRC-32C of its contents. This detects corruption but not tampering,
// so the directory must not be writable by other users.
var castagnoli = crc32.MakeTable(crc32.Castagnoli) // CPUs have an instruction for it

func checksumValid(file string) bool {
	f, err := os.Open(file)
	if err != nil {
		return false
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil || info.Size() < crc32.Size {
		return false
	}
	sum := crc32.New(castagnoli)
	if _, err := io.CopyN(sum, f, info.Size()-crc32.Size); err != nil {
		return false
	}
	want := make([]byte, crc32.Size)
	_, err = io.ReadFull(f, want)
	return err == nil && binary.BigEndian.Uint32(want) == sum.Sum32()
}

// writeCached writes code and its checksum to a file atomically.
func writeCached(file string, code []byte) error {
	f, err := os.CreateTemp(filepath.Dir(file), filepath.Base(file)+".*.tmp")
	if err != nil {
		return err
	}
	_, err = f.Write(binary.BigEndian.AppendUint32(code, crc32.Checksum(code, castagnoli)))
	if err = errors.Join(err, f.Close()); err == nil {
		err = os.Rename(f.Name(), file)
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return nil
}

type wasmtimeCode struct {
	engine *wasmtime.Engine
	module *wasmtime.Module
}

func (c *wasmtimeCode) close() { c.module.Close() }

func (c *wasmtimeCode) instantiate() (instance, error) {
	store := wasmtime.NewStore(c.engine)
	i, err := wasmtime.NewInstance(store, c.module, nil)
	if err != nil {
		store.Close()
		return nil, panicError(err, ErrABI)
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
	g := wasmtimeGlobal{i.store, e.Global()}
	if g.Global.Type(i.store).Mutable() {
		return wasmtimeCounter{g}
	}
	return g
}

type wasmtimeGlobal struct {
	store *wasmtime.Store
	*wasmtime.Global
}

func (g wasmtimeGlobal) Type() byte { return typeByte(g.Global.Type(g.store).Content()) }

func (g wasmtimeGlobal) Get() uint64 { return integer(g.Global.Get(g.store).Get()) }

type wasmtimeCounter struct{ wasmtimeGlobal }

func (c wasmtimeCounter) Set(v uint64) {
	_ = c.Global.Set(c.store, wasmtime.ValI64(int64(v))) // fails only for another type, which bind has ruled out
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
	if t, ok := errors.AsType[*wasmtime.Trap](err); ok && t.Code() != nil && wasmtimeTraps[*t.Code()] != nil {
		return wasmtimeTraps[*t.Code()]
	}
	return fmt.Errorf("%w: %.256s", ErrCrashed, err)
}
