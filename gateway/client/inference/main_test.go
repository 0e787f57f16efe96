package inference

import (
	"os"
	"testing"

	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
)

// TestMain lets the test binary act as the sandbox's child process.
func TestMain(m *testing.M) {
	if len(os.Args) == 2 && os.Args[1] == sandbox.Argument {
		if err := sandbox.Child(os.Stdin, os.Stdout); err != nil {
			os.Exit(1)
		}
		return
	}
	os.Exit(m.Run())
}
