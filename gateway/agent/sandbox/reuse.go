package sandbox

import (
	"github.com/shardy-network/orchestrator/actors/admission/wasm"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox/internal/native"
)

// Creating an instance takes far longer than a small task does. While consecutive tasks use the
// same module, the engine therefore keeps the instance and resets it after each task.
//
// A reset instance MUST be indistinguishable from a new one. Only modules that wasm.Reusable
// accepts are kept, and their state consists of the globals, which wasm.ResetFunction restores, and
// the memory, which is cleared and then filled from the module's data.

// prepareReset enables reset. The instance must be a new one of m, which must be reusable.
func (j *job) prepareReset(m *module) {
	j.initial = m.initial
	j.resetGlobals = j.instance.function(wasm.ResetFunction, "", i32)
}

// weightsToKeep returns the pages that a network's plan has filled. They stay in the instance between the chunks of a run,
// because faulting them in again takes several times as long as restoring their content.
//
// The next task restores them with its own shared data. Only shardy_alloc runs before that, which in the known code
// returns a constant address, and reads no memory but that around the host's state.
func (j *job) weightsToKeep(shared []byte) wasm.Range {
	if j.steps == nil {
		return wasm.Range{}
	}
	weights := wasm.Range{Start: native.PlanAt, End: native.PlanAt + uint64(len(shared))&^0xffff}
	if state := uint64(uint32(j.state.Get())); state < weights.End+mebibyte || state > uint64(len(j.memory())) {
		return wasm.Range{}
	}
	return weights
}

// reset restores the state of a new instance, apart from j.weights. If it reports false, the instance must be closed.
func (j *job) reset(shared []byte) bool {
	j.weights = j.weightsToKeep(shared)
	memory := j.memory()
	if j.resetGlobals == nil || !j.cleaner.clear(memory, j.weights) {
		return false
	}
	_, err := j.resetGlobals()
	j.initial.apply(j.instance)
	return err == nil
}
