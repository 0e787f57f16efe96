package wasm

import (
	"crypto/sha256"
	"errors"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
)

// RewriterVersion identifies the combined rules of Lint, Rewrite and the packages link and wgsl.
// It changes whenever the same input may produce different output or be accepted or rejected
// differently. Modules accepted by an earlier version keep their bytes and their names.
//
//   - Version 2 added WASI programs. Versions 1 and 2 canonicalised NaNs as Options.First does.
//   - Version 4 added GPU kernels.
//   - Version 5 has a WASI host that follows POSIX more closely, and joins data segments that
//     appear in any order.
//   - Version 6 has a WASI host with a writable file system, accepts programs that import
//     unsupported WASI calls or shardy.call_depth_left, and adds the settings OKStatuses, ChunkEnv
//     and OutputFiles.
//   - Version 7 links a program so that its code does not depend on its settings, accepts larger programs,
//     and honours the export shardy_shared_address.
//   - Version 8 avoids the code that wazero miscompiles; see MakePortable.
//   - Version 9 validates a program before linking it, lowers exceptions, checks the stack, counts the sizes of frames
//     instead of calls, and has a WASI host with a working directory and clocks that follow the fuel.
//   - Version 10 has the working directory /work, arguments and files in the chunk, and the settings KeepStderr
//     and Resumable.
//   - Version 11 omits deleted files from the states of a resumable program.
//   - Version 12 makes a resumable program pause, so that a worker can save it.
//   - Version 13 accepts programs with up to 3.5 GiB of memory, and archives output files without a second copy.
//   - Version 14 has states that do not depend on the size of the memory, until the program comes close to its limit.
//   - Version 15 recognises the programs of package memory64, and gives them threads and deep recursion.
const RewriterVersion = 15

// FuelGlobal is the name of the exported mutable i64 that Rewrite adds. The host sets it to the
// fuel limit after instantiation, and the amount by which it decreases is the fuel used. The module
// traps once it is negative.
const FuelGlobal = "__shardy_fuel"

// FuelFunction is the name of an export of the type () -> i64 that package link adds. With Limits.Counted, Rewrite
// makes it return the fuel counter. The linker lets a program see only differences, which do not depend on the limit.
const FuelFunction = "__shardy_fuel_left"

// Reasons for rejecting a module. Every error from this package is an *Error that wraps one of
// them.
var (
	ErrMalformed   = wasmbin.ErrMalformed
	ErrUnsupported = wasmbin.ErrUnsupported
	ErrTooLarge    = wasmbin.ErrTooLarge
	ErrComplex     = wasmbin.ErrComplex
	ErrImports     = errors.New("wasm: imports are not allowed")
	ErrMemory      = wasmbin.ErrMemory
	ErrTable       = errors.New("wasm: table is not allowed")
	ErrStart       = errors.New("wasm: start function is not allowed")
	ErrExports     = errors.New("wasm: job interface is not exported")
	ErrSegment     = errors.New("wasm: segment is out of bounds of its memory or table")
	ErrRecursion   = errors.New("wasm: recursion is not allowed")
	ErrThreads     = wasmbin.ErrThreads
	ErrRelaxedSIMD = wasmbin.ErrRelaxedSIMD
	ErrReserved    = errors.New("wasm: export name is reserved")
)

// Error describes why a module was rejected and where.
type Error struct {
	Kind   error  // one of the Err variables
	Offset int    // byte offset in the module, or -1 if the error concerns the whole module
	Detail string // may be empty
}

func (e *Error) Error() string { return (*wasmbin.Error)(e).Error() }

// Unwrap returns e.Kind.
func (e *Error) Unwrap() error { return e.Kind }

// Class describes the kinds of numbers that a module computes with.
type Class byte

const (
	// Integer modules use no floating point, so they need no NaN canonicalisation.
	Integer Class = 'I'
	// Float modules use scalar floating point.
	Float Class = 'F'
	// FloatVector modules use floating point in vectors.
	FloatVector Class = 'V'
)

func (c Class) String() string { return string(rune(c)) }

// Info describes a module that passed Lint.
type Info struct {
	Class        Class
	MemoryPages  uint32 // memory size in 64 KiB pages; both the minimum and the maximum
	Functions    int
	Loops        int // total over all functions
	Instructions int
	CallDepth    int // number of functions on the longest call chain
	SIMD         bool
}

// Limits bounds the size and complexity of a module. A zero field selects its default.
type Limits struct {
	ModuleBytes      int    // default 1 MiB
	RewrittenBytes   int    // size of Rewrite's output; default 4 MiB
	MemoryPages      uint32 // 64 KiB pages; default 8192 (512 MiB)
	Types            int    // default 2,000
	Functions        int    // default 2,000
	Globals          int    // default 1,000
	Tables           int    // default 4
	TableElements    uint32 // per table; default 10,000
	Exports          int    // default 100
	Segments         int    // element and data segments, each; default 10,000
	BodyBytes        int    // per function; default 256 KiB
	Locals           int    // per function, including parameters; default 1,000
	LoopsPerFunction int    // default 1,000, because engines take quadratic time to compile loops
	Loops            int    // per module; default 4,000
	Nesting          int    // depth of nested blocks; default 500
	CallDepth        int    // default 128 functions, because interpreters stop at about 1,000 frames
	StackSlots       int    // locals on one call chain; default 20,000, because browsers have a 1 MiB stack
	// Counted means that the module limits its own call depth at run time, as the output of package
	// link does. Recursion is then allowed, and CallDepth and StackSlots are not checked.
	Counted bool
}

func (l Limits) withDefaults() Limits {
	orDefault(&l.ModuleBytes, 1<<20)
	orDefault(&l.RewrittenBytes, 4<<20)
	orDefault(&l.MemoryPages, 8192)
	orDefault(&l.Types, 2000)
	orDefault(&l.Functions, 2000)
	orDefault(&l.Globals, 1000)
	orDefault(&l.Tables, 4)
	orDefault(&l.TableElements, 10_000)
	orDefault(&l.Exports, 100)
	orDefault(&l.Segments, 10_000)
	orDefault(&l.BodyBytes, 256<<10)
	orDefault(&l.Locals, 1000)
	orDefault(&l.LoopsPerFunction, 1000)
	orDefault(&l.Loops, 4000)
	orDefault(&l.Nesting, 500)
	orDefault(&l.CallDepth, 128)
	orDefault(&l.StackSlots, 20_000)
	return l
}

func orDefault[T int | uint32](field *T, value T) {
	if *field == 0 {
		*field = value
	}
}

// Name returns the SHA-256 hash that identifies a module throughout the system. A validated module
// is identified by the hash of its rewritten bytes.
func Name(module []byte) [32]byte { return sha256.Sum256(module) }

// AppendSigned appends v to b in signed LEB128 encoding.
func AppendSigned(b []byte, v int64) []byte { return wasmbin.Asm(b).Signed(v) }
