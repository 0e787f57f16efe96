package submit

import (
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// outputReserve is the memory that the WASI host keeps for the output of a chunk that has at least that size itself.
const outputReserve = 16 << 20

// checkFit refuses a large chunk that a program would certainly refuse after its upload. A small one costs little to
// try, and the other chunks then still have their results.
func checkFit(chunk uint64, shared []*eventv1.BlobRef, memory uint64) error {
	need := chunk + outputReserve
	for _, blob := range shared {
		need += blob.GetSize()
	}
	if chunk <= outputReserve || need <= memory {
		return nil
	}
	if need > link.MaxMemory {
		return Usagef("a chunk of %s does not fit into the largest memory of %d MiB, which also holds the program and its files: "+
			"divide the input", FormatBytes(chunk), link.MaxMemory>>20)
	}
	const step = 256 << 20
	ample := min((need+chunk+step-1)/step*step, link.MaxMemory) // This leaves space for a copy, or an output of that size.
	return Usagef("a chunk of %s does not fit into the program's %s of memory, which also holds its files and output: try --memory %d",
		FormatBytes(chunk), FormatBytes(memory), ample>>20)
}
