package referee

import (
	"testing"

	"github.com/shardy-network/orchestrator/gateway/referee/dispute"
)

func TestDescribeFinding(t *testing.T) {
	for want, f := range map[string]dispute.Finding{
		"1 workgroup in pass 2 of 5":                   {Groups: 1, Passes: []int{2}},
		"3 workgroups in pass 1, 4 of 5":               {Groups: 3, Passes: []int{4, 1}},
		"0 workgroups: no run can produce that result": {},
	} {
		if got := describeFinding(f, 5); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

// TestModuleSetCountsReferences checks that a module stays in the set until every reference is
// released.
func TestModuleSetCountsReferences(t *testing.T) {
	var l moduleSet
	a, b := [32]byte{1}, [32]byte{2}
	first, second := l.retain(a), l.retain(a)
	if !l.has(a) || l.has(b) {
		t.Error("the set does not hold exactly the retained module")
	}
	first()
	if !l.has(a) {
		t.Error("the module was removed while a reference remained")
	}
	if second(); l.has(a) || len(l.refs) > 0 {
		t.Error("the module remains after all references were released")
	}
}
