package operator_test

import (
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/events/leaktest"
)

// patience is the time that what must happen has: a busy machine may take long, and nobody waits for it otherwise.
const testTimeout = 2 * time.Minute

func TestMain(m *testing.M) { leaktest.Main(m) }
