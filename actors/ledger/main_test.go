package ledger

import (
	"testing"

	"github.com/shardy-network/orchestrator/events/soaktest"
)

// TestMain limits the cases of each property test in quick runs, because each case signs and
// verifies many messages.
func TestMain(m *testing.M) {
	soaktest.SetRapidChecks(25, 50, 100)
	m.Run()
}
