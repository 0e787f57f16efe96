package site

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/events/soaktest"
)

// Binary is the path of the shardy binary under test. It is the value of the environment variable
// E2E_BINARY if that is set, and otherwise the result of [Build]. It is empty under -short.
var Binary string

// workerCommand runs a worker. It is shardy-worker, which contributors run, and which starts itself and its sandboxes
// four times faster than shardy does. With E2E_BINARY, it is that binary's worker command.
var workerCommand struct {
	binary string
	args   []string
}

// RaceEnabled reports whether the tests run with the race detector, which makes timings
// unrepresentative.
const RaceEnabled = soaktest.Race

var seedFlag = flag.Uint64("seed", 0, "seed for the tests' random choices; 0 picks a new seed")

// Main implements TestMain for the end-to-end test packages.
func Main(m *testing.M) {
	flag.Parse()
	os.Exit(run(m))
}

func run(m *testing.M) int {
	if testing.Short() {
		return m.Run()
	}
	if Binary = os.Getenv("E2E_BINARY"); Binary != "" {
		workerCommand.binary = Binary
		workerCommand.args = []string{"worker"}
		return m.Run()
	}
	dir, err := os.MkdirTemp("", "shardy-e2e-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(dir)
	var flags []string
	if RaceEnabled {
		flags = []string{"-race"}
	}
	if Binary, err = Build(dir, flags...); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	workerCommand.binary = filepath.Join(dir, "shardy-worker")
	return m.Run()
}

// Rand returns a new random number generator and logs its seed, which the -seed flag overrides.
func Rand(t *testing.T) *rand.Rand {
	t.Helper()
	seed := *seedFlag
	if seed == 0 {
		seed = uint64(time.Now().UnixNano())
	}
	t.Logf("-seed %d", seed)
	return rand.New(rand.NewPCG(seed, 0))
}

// Timeout returns the time limit for a wait that takes at most d on an idle machine. The limit is
// generous so that tests pass on a loaded machine. This costs no time, because a wait ends as soon
// as its condition holds.
func Timeout(d time.Duration) time.Duration { return 4 * Scale(d) }

// Scale returns d, or five times d under the race detector. Use it for timeouts passed to the
// product and for the duration of faults.
func Scale(d time.Duration) time.Duration {
	if RaceEnabled {
		return 5 * d
	}
	return d
}
