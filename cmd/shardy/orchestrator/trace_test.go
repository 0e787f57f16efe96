package orchestrator

import (
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/orchestrator/dispute"
)

func TestDescribeFinding(t *testing.T) {
	for want, f := range map[string]dispute.Finding{
		"1 workgroup in pass 2 of 5":       {Groups: 1, Passes: []int{2}},
		"3 workgroups in pass 1, 4 of 5":   {Groups: 3, Passes: []int{4, 1}},
		"0 workgroups: no run can do that": {},
	} {
		if got := describeFinding(f, 5); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

// TestModulesAreLent for as long as anybody is asked to run them.
func TestModuleSetCountsReferences(t *testing.T) {
	var l moduleSet
	a, b := [32]byte{1}, [32]byte{2}
	first, second := l.retain(a), l.retain(a)
	if !l.has(a) || l.has(b) {
		t.Error("another module is lent")
	}
	first()
	if !l.has(a) {
		t.Error("it is taken from the second one")
	}
	if second(); l.has(a) || len(l.refs) > 0 {
		t.Error("it is lent for ever")
	}
}
