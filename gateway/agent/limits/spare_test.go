package limits

import "testing"

func TestSpareSandboxesFitIntoTheTotalMemory(t *testing.T) {
	var s Settings
	s.Sandboxes = 4
	if got := s.SpareSandboxes(2); got != 0 {
		t.Errorf("%d spare sandboxes without a budget, want 0", got)
	}
	for fit, want := range map[uint64]int{2: 0, 5: 0, 6: 1, 100: 4} {
		s.TotalMemory = 2*agentMemory + fit*sandboxMemory(s.SandboxMiB())
		if got := s.SpareSandboxes(2); got != want {
			t.Errorf("%d spare sandboxes with memory for %d, want %d", got, fit, want)
		}
	}
}
