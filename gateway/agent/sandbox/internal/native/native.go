// Package native computes the steps of a neural network in place of the interpreter in actors/workload/inference/interpreter, with the
// CPU's widest vectors.
//
// The module remains the definition. A replaced step leaves every byte of the memory, and the fuel, as the module would
// have, for any plan. Four rules achieve that:
//
//   - Only code with a known hash is adapted.
//   - A step is left to the module unless all its ranges lie inside the plan's memory, and no output overlaps another
//     range. Its inputs therefore stay intact, and the module can start the step again at any time.
//   - A step that produces a NaN is left to the module, because the bits of a NaN depend on the instructions.
//   - The first step of each shape is computed both ways. If the outputs differ, nothing more is replaced. Otherwise later
//     steps of that shape are charged the fuel that the module has used, which depends on neither addresses nor values.
//
// The worker and the referee log why a model cannot make full use of this package, once for each cause and module. A
// difference between the two outputs is an error. The other causes have the level info: NaNs, too many shapes, a
// malformed plan, and, for a model that is shared data, a CPU without AVX2 or the interpreter of another release.
package native

import (
	"hash/crc32"

	"github.com/shardy-network/orchestrator/gateway/agent/sandbox/internal/vector"
)

const (
	offerFuel = 3       // the cost of the function that Offer replaces
	maxShapes = 1 << 15 // Steps of further shapes are left to the module.
)

// A Runner computes the steps of one module. It is not safe for concurrent use.
type Runner struct {
	costs map[shape]int64
	trial *trial // set while the module computes the first step of a shape

	Replaced  int      // the number of steps that the module did not have to compute
	Fallbacks Fallback // the reasons so far for which it had to compute others

	step
}

// A trial is a step that has been computed natively, and whose result the module has yet to confirm.
type trial struct {
	fuel     int64 // before the step
	checksum uint32
}

// NewRunner returns a runner that has not seen any step.
func NewRunner(set *vector.Set) *Runner {
	return &Runner{costs: map[shape]int64{}, step: step{set: set}}
}

// Release forgets the instance. It MUST be called when a task ends, because that may happen during a trial.
func (r *Runner) Release() {
	r.trial = nil
	r.step = step{set: r.set}
}

// Offer implements the import of an adapted module. It computes as many steps as it can from the address first on, and
// returns the address of the next step and the remaining fuel.
func (r *Runner) Offer(memory []byte, fuel int64, first, end, stack uint32) (uint32, int64) {
	fuel -= offerFuel
	if r.trial != nil {
		if r.checksum() != r.trial.checksum {
			r.Fallbacks |= Divergence
		}
		r.costs[r.shape] = r.trial.fuel - fuel
		r.trial = nil
	}
	if r.Fallbacks&Divergence != 0 {
		return first, fuel
	}
	if !r.attach(memory, stack) {
		r.Fallbacks |= DamagedMemory
		return first, fuel
	}
	for first < end && r.decode(first) {
		cost, known := r.costs[r.shape]
		// The fuel must also bound the time for a shape whose cost is not known yet.
		if cost > fuel || !known && r.work > float64(fuel) {
			break
		}
		if !known && len(r.costs) == maxShapes {
			r.Fallbacks |= ManyShapes
			break
		}
		if !r.operation.compute(&r.step) {
			r.Fallbacks |= SpecialValues
			break
		}
		if !known {
			r.trial = &trial{fuel: fuel, checksum: r.checksum()}
			break
		}
		r.commit()
		r.Replaced++
		fuel -= cost
		first += 4 * uint32(len(r.words))
	}
	return first, fuel
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli) // CPUs have an instruction for it

// checksum covers the outputs of the step.
func (s *step) checksum() (sum uint32) {
	for _, r := range s.outputs {
		sum = crc32.Update(sum, castagnoli, s.memory[PlanAt+4*r.start:PlanAt+4*r.end])
	}
	return sum
}
