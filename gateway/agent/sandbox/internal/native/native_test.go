package native

import (
	"testing"

	"github.com/shardy-network/orchestrator/gateway/agent/sandbox/internal/vector"
)

// The test plays the module, which computes the first of two equal steps for 500 units of fuel. The sandbox's tests
// compare the steps with the real one.
func TestStepIsReplacedOnlyAfterTheModuleAgreed(t *testing.T) {
	sets := vector.Supported()
	if len(sets) == 0 {
		t.Skip("this CPU has no wide vectors")
	}
	const first, second, end, stack = PlanAt + 32, PlanAt + 60, PlanAt + 88, 1 << 16
	for _, c := range []struct {
		result, next uint32
		fuel         int64
	}{
		{result: 5 << 16, next: end, fuel: 10_000 - offerFuel - 2*(500+offerFuel)},
		{result: 6 << 16, next: second, fuel: 10_000 - offerFuel - (500 + offerFuel)},
	} {
		memory := make([]byte, PlanAt+1024)
		plan := view[uint32](memory[PlanAt:])
		copy(plan, []uint32{workWord: 64, totalWord: 256, 8: 13, 5, 2, 32, 64, 16, 0, 13, 5, 2, 32, 96, 16, 0, 32: 5})
		r := NewRunner(sets[0])
		next, fuel := r.Offer(memory, 10_000, first, end, stack)
		if next != first {
			t.Fatal("a new shape was not left to the module")
		}
		plan[64] = c.result
		next, fuel = r.Offer(memory, fuel-500, second, end, stack)
		if next != c.next || fuel != c.fuel || (plan[96] != 0) != (next == end) || (r.Fallbacks == Divergence) == (next == end) {
			t.Errorf("%+v: got the step %d, %d fuel and the result %#x", c, next, fuel, plan[96])
		}
	}
}
