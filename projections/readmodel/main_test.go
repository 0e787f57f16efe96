package readmodel

import (
	"testing"

	"github.com/shardy-network/orchestrator/events/soaktest"
)

func TestMain(m *testing.M) {
	soaktest.SetRapidChecks(10, 10, 100)
	m.Run()
}

// sizeDivisor returns the factor by which the longer scenarios are shortened.
func sizeDivisor() int { return max(raceDivisor(), soaktest.Size(6, 6, 1)) }

// raceDivisor scales the tests down for the race detector.
func raceDivisor() int {
	if soaktest.Race {
		return 6
	}
	return 1
}
