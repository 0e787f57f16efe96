package readmodel

import (
	"flag"
	"testing"

	"github.com/shardy-network/orchestrator/events/soaktest"
)

// TestMain lowers the number of rapid checks outside soak runs, unless -rapid.checks is given.
func TestMain(m *testing.M) {
	flag.Parse()
	given := false
	flag.Visit(func(f *flag.Flag) { given = given || f.Name == "rapid.checks" })
	if !given && !soaktest.Enabled() {
		if err := flag.Set("rapid.checks", "10"); err != nil {
			panic(err)
		}
	}
	m.Run()
}

// sizeDivisor returns the factor by which the longer scenarios are shortened.
func sizeDivisor() int { return max(raceDivisor, soaktest.Size(6, 6, 1)) }
