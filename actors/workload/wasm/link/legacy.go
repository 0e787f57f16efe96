package link

import (
	"bytes"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
)

// A Legacy describes a module from before wasm.RewriterVersion 9, which has no checks of its stack.
type Legacy struct {
	Program bool // The module is a linked program.
	// UnsafeStack is set if the program's stack may grow into its global variables, which changes the result without a
	// trap. It is not set for Go, for a stack that comes first in the memory, or if the stack is evidently large enough.
	UnsafeStack bool
}

// ExamineLegacy examines a module in the form that workers run. Errors are of type *wasm.Error.
func ExamineLegacy(metered []byte) (Legacy, error) {
	if !bytes.Contains(metered, []byte(StateGlobal)) { // Other modules need not meet the present decoder's limits.
		return Legacy{}, nil
	}
	return wasmbin.CatchAs[wasm.Error](func() Legacy {
		l := &linker{module: parse(metered)}
		if _, linked := l.Export(StateGlobal); !linked || len(l.Data) == 0 {
			return Legacy{}
		}
		// Linking has kept the program's globals and frames. The last segment is the image, and the host's state follows it.
		l.own = len(l.Functions)
		l.findStackBelow(l.Data[len(l.Data)-1].Address)
		// A module does not state the size of its stack, so no more than the default size is assumed.
		unsafe := l.stack.kind == movedStack && l.stackNeed() > min(l.stack.ownBytes, defaultStackBytes)
		return Legacy{Program: true, UnsafeStack: unsafe}
	})
}
