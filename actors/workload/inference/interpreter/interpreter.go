// Package interpreter contains the WASI program that executes neural network plans (c/kernel.c), and
// combines it with a plan to make a job. Every machine computes the same bits, because sums have a
// fixed order and the program uses no operation whose rounding depends on the CPU.
//
// A plan includes the network's weights, so a large one is shared data of the job.
package interpreter

import (
	_ "embed"
	"fmt"
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
)

var (
	//go:embed kernel.wasm
	networkProgram []byte
	//go:embed decoder.wasm
	decoderProgram []byte
)

// A Kind selects one of the programs that are built from c/kernel.c. They are separate because that for networks must keep its
// code: released workers have native kernels only for it, and verified results and provenance files name its modules.
type Kind int

// These are the kinds. The functions of this package use Networks.
const (
	Networks Kind = iota
	Decoders      // language models
)

func (k Kind) program() []byte {
	if k == Decoders {
		return decoderProgram
	}
	return networkProgram
}

const (
	planAt    = 4 << 20 // address of the plan; PLAN in c/memory.h
	headBytes = 32
	page      = 64 << 10
	// MaxInside is the size in bytes of the largest plan that is embedded in the program. The
	// program reads a larger plan from a data file named File.
	MaxInside = 16 << 20
	File      = "plan"
	// MaxPlan is the size in bytes of the largest plan that [Program] accepts, including its weights.
	MaxPlan = 256 << 20
)

// TooLarge is the error for a plan that exceeds [MaxPlan].
type TooLarge struct{ Bytes int64 }

func (e *TooLarge) Error() string {
	return fmt.Sprintf("the network has %.1f MiB of weights, but a job is limited to %d MiB", float64(e.Bytes)/(1<<20), MaxPlan>>20)
}

// Program returns a WASI program that executes a plan, and the bytes of memory that it needs in
// addition to its chunk, its output and its data file. The needs argument is the plan's own
// requirement, plan.Plan.MemoryBytes.
func Program(plan []byte, needs int64) (module []byte, memory uint64, err error) {
	return Networks.Program(plan, needs)
}

// Program is like the function [Program].
func (k Kind) Program(plan []byte, needs int64) (module []byte, memory uint64, err error) {
	if len(plan) > MaxPlan {
		return nil, 0, &TooLarge{int64(len(plan))}
	}
	if len(plan) > MaxInside {
		plan = header(fromFile)
	}
	module, memory = k.withSegment(plan, needs)
	return module, memory, nil
}

// Shared is like [Program] for a plan of any size that the job receives as the data file [File].
func Shared(needs int64) (module []byte, memory uint64) {
	return Networks.Shared(needs)
}

// Shared is like the function [Shared].
func (k Kind) Shared(needs int64) (module []byte, memory uint64) {
	return k.withSegment(header(fromFile), needs)
}

// Interpreter is like [Program], but the program reads its plan from the start of standard input.
// One program can therefore execute any plan that needs at most the given memory.
func Interpreter(needs int64) (module []byte, memory uint64) {
	return Networks.Interpreter(needs)
}

// Interpreter is like the function [Interpreter].
func (k Kind) Interpreter(needs int64) (module []byte, memory uint64) {
	return k.withSegment(header(fromStdin), needs)
}

// These values of a header's first word tell the program where its plan is; see read_plan in
// c/kernel.c.
const (
	fromFile  = 0
	fromStdin = 1
)

func header(source byte) []byte { return append([]byte{source}, make([]byte, headBytes-1)...) }

// withSegment returns the program with data as its first data segment, which is passive.
func (k Kind) withSegment(data []byte, needs int64) (module []byte, memory uint64) {
	memory = uint64(planAt+needs+page-1) / page * page
	m := wasmbin.Decode(k.program(), wasmbin.Dialect{})
	m.Memory = wasmbin.FixedSize(uint32(memory / page))
	m.DataCount = true
	m.Data = slices.Insert(m.Data, 0, wasmbin.Segment{Passive: true, Bytes: data})
	return m.Encode(), memory
}
