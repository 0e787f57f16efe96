package job_test

import (
	"flag"
	"os"
	"testing"

	"github.com/shardy-network/orchestrator/events/soaktest"
)

// TestMain runs fewer cases of each property test outside soak runs, because each case replays a job's history after
// every command. The -rapid.checks flag and RAPID_CHECKS still take precedence.
func TestMain(m *testing.M) {
	flag.Parse()
	explicit := os.Getenv("RAPID_CHECKS") != ""
	flag.Visit(func(f *flag.Flag) { explicit = explicit || f.Name == "rapid.checks" })
	if !explicit {
		if err := flag.Set("rapid.checks", soaktest.Size("25", "25", "100")); err != nil {
			panic(err)
		}
	}
	m.Run()
}
