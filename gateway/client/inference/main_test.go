package inference

import (
	"os"
	"testing"

	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
)

// TestMain lets the test binary act as the sandbox's child process.
func TestMain(m *testing.M) {
	sandbox.ServeChild()
	os.Exit(m.Run())
}
