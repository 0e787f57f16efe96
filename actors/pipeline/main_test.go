package pipeline_test

import (
	"testing"

	"github.com/shardy-network/orchestrator/events/soaktest"
)

// TestMain runs fewer cases of each property test outside soak runs, because each case replays a pipeline's
// history after every command.
func TestMain(m *testing.M) {
	soaktest.SetRapidChecks(5, 10, 100)
	m.Run()
}
