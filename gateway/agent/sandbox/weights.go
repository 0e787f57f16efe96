package sandbox

import (
	"fmt"
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox/internal/native"
)

// Copying a network's weights into an instance can take as long as a chunk's samples do. While consecutive tasks have
// the same shared plan, its weights therefore stay in the instance, in pages that are protected against writing.
//
// Only a malformed plan writes to them. That ends the child, and Sandbox.Run repeats the task in a new one,
// whose first task has no protected pages.

var errWeightsWritten = fmt.Errorf("%w: the plan may have written to its weights", ErrCrashed)

func (j *job) keepsWeights() bool { return j.weights != wasm.Range{} }

// keepWeights sets j.weights after a task, if the module is the interpreter of networks.
func (j *job) keepWeights(shared []byte) {
	if j.steps == nil || j.keepsWeights() {
		return
	}
	start, end := native.Weights(shared)
	memory := j.memory()
	// shardy_alloc runs before a new instance has the weights. It reads only the memory around the host's state.
	state := uint64(uint32(j.state.Get()))
	overlaps := func(s wasm.Segment) bool {
		return uint64(s.Address) < end && uint64(s.Address)+uint64(len(s.Bytes)) > start
	}
	if start >= end || state < end+mebibyte || state > uint64(len(memory)) || slices.ContainsFunc(j.data, overlaps) {
		return
	}
	copy(memory[start:end], shared[start-native.PlanAt:]) // The task may have changed them.
	if setWritable(memory[start:end], false) {
		j.weights = wasm.Range{Start: start, End: end}
	}
}

// copyShared copies the shared data to where shardy_alloc wants it, apart from the weights that are there already.
func (j *job) copyShared(to, shared []byte) {
	if j.keepsWeights() {
		copy(to, shared[:j.weights.Start-native.PlanAt])
		to = to[j.weights.End-native.PlanAt:]
		shared = shared[j.weights.End-native.PlanAt:]
	}
	copy(to, shared)
}

// forgetWeights must be called before a task with other shared data, or with none.
func (e *engine) forgetWeights() {
	if e.kept != nil && e.kept.keepsWeights() {
		e.closeKept()
	}
}

func (j *job) close() {
	// The allocator may give the same pages to the next instance.
	if j.keepsWeights() && !setWritable(j.memory()[j.weights.Start:j.weights.End], true) {
		panic("sandbox: cannot make the pages of an instance writable again")
	}
	j.instance.close()
}
