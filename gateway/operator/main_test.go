package operator_test

import (
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/events/soaktest"
)

// testTimeout limits waits for events that must happen. It is generous for loaded machines, and
// passing tests never reach it.
const testTimeout = 2 * time.Minute

func TestMain(m *testing.M) { soaktest.MainWithLeakCheck(m) }
