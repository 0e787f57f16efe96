// Package kernel contains the WASI program that executes neural network plans (c/kernel.c), and
// combines it with a plan to make a job. Every machine computes the same bits, because sums have a
// fixed order and the program uses no operation whose rounding depends on the CPU.
//
// A plan includes the network's weights, and its size is limited to [MaxPlan].
package kernel

import (
	_ "embed"
	"encoding/binary"
	"fmt"
)

//go:embed kernel.wasm
var program []byte

const (
	planAt    = 4 << 20 // address of the plan; PLAN in c/memory.h
	headBytes = 32
	page      = 64 << 10
	// MaxInside is the size in bytes of the largest plan that is embedded in the program. The
	// program reads a larger plan from a data file named File.
	MaxInside = 16 << 20
	File      = "plan"
	// MaxPlan is the size in bytes of the largest plan, including its weights. It is the amount of
	// data that a job can be given in addition to its program.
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
	if len(plan) > MaxPlan {
		return nil, 0, &TooLarge{int64(len(plan))}
	}
	memory = uint64(planAt+needs+page-1) / page * page
	module = append(make([]byte, 0, len(program)+min(len(plan), MaxInside)+64), program[:8]...)
	for rest := program[8:]; len(rest) > 0; {
		id := rest[0]
		size, n := binary.Uvarint(rest[1:])
		body := rest[1+n : 1+n+int(size)]
		rest = rest[1+n+int(size):]
		switch id {
		case memorySection: // one memory of fixed size
			body = append([]byte{1, 1}, binary.AppendUvarint(binary.AppendUvarint(nil, memory/page), memory/page)...)
		case codeSection: // the data count section must precede the code
			module = section(module, dataCountSection, []byte{1})
		}
		module = section(module, id, body)
	}
	if len(plan) > MaxInside {
		plan = make([]byte, headBytes) // a zero header makes the program read the plan from File
	}
	// The program has no data of its own (TestProgram checks this), so the plan is the only data
	// segment. The segment is passive, and the program copies it into memory.
	segment := append(binary.AppendUvarint([]byte{1, 1}, uint64(len(plan))), plan...)
	return section(module, dataSection, segment), memory, nil
}

func section(to []byte, id byte, body []byte) []byte {
	return append(binary.AppendUvarint(append(to, id), uint64(len(body))), body...)
}

const (
	memorySection    = 5
	codeSection      = 10
	dataSection      = 11
	dataCountSection = 12
)
