package sandbox

import (
	"runtime"

	"github.com/shardy-network/orchestrator/gateway/agent/sandbox/internal/vector"
)

// The interpreter of neural networks offers each step to the engine, which computes most of them with wider vectors than
// WebAssembly has. Package native explains why the result and the fuel stay the same.

// An offerFunc implements the import of an adapted module. See native.Runner.Offer.
type offerFunc func(first, end, stack uint32) uint32

// offersPerCollection bounds the garbage that wasmtime's calls leave, since the child collects none during a task.
const offersPerCollection = 1 << 17

// vectorLevel returns the number of instruction sets with wide vectors that this process may use. The parent
// determines it, because GODEBUG can lower it and the child has no environment.
func vectorLevel() byte { return byte(len(vector.Supported())) }

// vectorSet returns the best of the first level instruction sets, counted from the oldest, or nil.
func vectorSet(level byte) *vector.Set {
	sets := vector.Supported()
	if level == 0 || int(level) > len(sets) {
		return nil
	}
	return sets[len(sets)-int(level)]
}

// offer serves a call from the job's instance.
func (j *job) offer(first, end, stack uint32) uint32 {
	next, fuel := j.steps.Offer(j.memory(), int64(j.fuel.Get()), first, end, stack)
	j.fuel.Set(uint64(fuel))
	j.offers++
	if j.offers%offersPerCollection == 0 {
		runtime.GC()
	}
	return next
}
