package demo_test

import (
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
)

// TestMain builds the binary. The tests run the demo command in each of its modes: one orchestrator, a log server, a
// cluster and a federation. They also check that an interrupted demo leaves no process behind.
func TestMain(m *testing.M) { site.Main(m) }
