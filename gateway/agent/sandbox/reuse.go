package sandbox

import (
	"github.com/shardy-network/orchestrator/actors/workload/wasm"
)

// Creating an instance takes far longer than a small task does. While consecutive tasks use the
// same module, the engine therefore keeps the instance and resets it after each task.
//
// A reset instance MUST be indistinguishable from a new one. Only modules that wasm.Reusable
// accepts are kept, and their state consists of the globals, which wasm.ResetFunction restores, and
// the memory, which is cleared and then filled from the module's data.

// prepareReset enables reset. The instance's program must be reusable.
func (j *job) prepareReset() {
	j.resetGlobals = j.instance.function(wasm.ResetFunction, "", i32)
}

// reset restores the state of a new instance, apart from j.weights. If it reports false, the instance must be closed.
func (j *job) reset(shared []byte) bool {
	j.keepWeights(shared)
	memory := j.memory()
	if j.resetGlobals == nil || !j.cleaner.clear(memory, j.weights) {
		return false
	}
	_, err := j.resetGlobals()
	j.writeState()
	return err == nil
}
