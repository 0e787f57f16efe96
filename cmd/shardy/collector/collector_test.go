package collector

import "testing"

func TestGCPercent(t *testing.T) {
	for live, want := range map[uint64]int{0: 400, OrchestratorFloor / 4: 300, OrchestratorFloor / 2: 100, OrchestratorFloor: 50, 1 << 40: 50} {
		if got := gcPercent(OrchestratorFloor, live); got != want {
			t.Errorf("%d live bytes: %d, want %d", live, got, want)
		}
	}
}
