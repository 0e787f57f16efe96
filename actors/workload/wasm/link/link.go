// Package link converts an ordinary program, a WASI preview 1 command, into a job module. It links
// a deterministic WASI host (host/host.h) into the module, gives it a fixed-size memory within
// which the program's own memory can grow, limits the stack and the call depth, and lowers exits and
// exceptions. The result has no imports and exports the job interface. It is then linted, metered
// and test-run like any other module.
//
// [Initialiser] and [Snapshot] move a program's start-up out of its tasks.
//
// Linking is the ordered list of passes in passes.go. Time and memory are linear in the size of the
// program. Programs compiled by Go get special handling that relies on that compiler's calling convention.
//
// By default, LLVM's linker puts 64 KiB of stack directly above the global variables, which an overflow would
// overwrite. The passes recognise the code that LLVM generates, and move such a stack to the end of the memory. It
// takes only as much as the program can use, unless an array has a variable length or the code is unoptimised.
//
// The size of a memory is visible to its program, but the ends of segments are not. Saving a state needs a workspace,
// so a resumable program reaches its limit earlier, and near that limit compacts growing files earlier, which changes
// its fuel.
package link

import (
	"errors"
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/internal/resume"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/memory64"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
)

// ErrImport is returned for a program that imports something that is unavailable to jobs.
var ErrImport = errors.New("program has an unsupported import")

// maxLinked is the size in bytes of the largest linked module.
const maxLinked = 64 << 20

// DefaultTurn is the call depth at which a Go program unwinds all its WebAssembly frames and
// resumes from its own stack in linear memory. Recursion in Go programs is therefore limited only
// by memory.
const DefaultTurn = 600

// Link converts a program into a job module. Errors are of type *wasm.Error, with a kind from
// package wasm or ErrImport. The turn argument should be DefaultTurn; tests pass smaller values to
// check that it does not affect results.
func Link(program []byte, turn uint32) ([]byte, error) {
	return wasmbin.CatchAs[wasm.Error](func() []byte { return linkProgram(program, turn).Encode() })
}

func linkProgram(program []byte, turn uint32) *linker {
	if len(program) > MaxRuntime {
		wasmbin.Fail(wasm.ErrTooLarge, "program size of %d bytes exceeds the limit of %d", len(program), MaxRuntime)
	}
	l := newLinker(program)
	l.unwindDepth = turn
	l.link()
	return l
}

// linker holds the state of one call to Link. The embedded module is the program, and host is the
// WASI implementation that is linked into it.
type linker struct {
	module
	host         *wasmbin.Module
	settings     Settings
	unwindDepth  uint32
	frozen       bool // the program is the network interpreter; see interpreter.go
	initialising bool // the result is the job of Initialiser
	hasThreads   bool // the program imports memory64.SwitchImport
	own          int  // the number of the program's own functions, which precede the added ones

	// validate sets these fields. They describe the program as it was submitted.
	calls        *wasmbin.CallGraph
	operandBytes []int // by function

	// findStack sets these fields.
	stack      stack
	savesCalls bool // see threads.go

	// layOutMemory sets these fields.
	size  uint32            // memory size in pages
	image *image            // stored below the host's state
	texts uint32            // offset in the image of the host's address 0, which locates its strings
	notes map[string]uint32 // offset in the image of the linker's messages, and of that for each unsupported import

	// addHost sets these fields.
	targets   []uint32 // the function that implements each import
	depth     uint32   // the global with the cost of the open calls
	pinned    uint32   // the global with the number of pinned calls; see pinGoCalls
	unwinding uint32   // the global with the reason for unwinding
	payload   uint32   // the global with the value of the exception in flight
	state     uint32   // index of StateGlobal
	startFuel uint32   // the global that holds the remaining fuel at the start, where the program cannot read it
	workspace uint32   // index of workspaceGlobal, if the program has a workspace

	stacks    resume.Stacks   // set by addStacks, if savesCalls
	costs     []uint32        // those of limitDepth's budget
	resumable *resume.Program // nil without a workspace
}

func newLinker(program []byte) *linker {
	l := &linker{module: parse(program), frozen: isInterpreter(program)}
	hostCode := host
	if l.frozen {
		hostCode = version7Host
	}
	l.host = wasmbin.Decode(hostCode, wasmbin.Dialect{})
	l.settings = readSettings(l.CustomData(settingsSection))
	l.unwindDepth = DefaultTurn
	l.own = len(l.Functions)
	l.hasThreads = !l.frozen && slices.ContainsFunc(l.Imports, memory64.IsSwitch)
	l.MaxGrowth = maxLinked
	if l.Memory == nil || l.Memory.Min == 0 {
		wasmbin.Fail(wasm.ErrMemory, "the program does not define a memory")
	}
	return l
}
