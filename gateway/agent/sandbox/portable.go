package sandbox

import (
	"math"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
)

// codeForWazero removes the code that wazero miscompiles. Admission does that too, but not for GPU kernels, the network
// interpreter and the modules of earlier releases. The key of a cache entry is a hash of the result, so code that was
// compiled from the unchanged module is not used.
func codeForWazero(module []byte) []byte {
	module, _ = wasm.MakePortable(module, math.MaxInt) // It fails only for modules that admission refuses.
	return module
}
