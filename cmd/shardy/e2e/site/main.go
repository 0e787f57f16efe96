package site

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"
)

// Product is the binary: the one that the variable E2E_BINARY names, or one that is built for the package.
var Binary string

var seedFlag = flag.Uint64("seed", 0, "repeat what a seed drew; 0: a new one")

// Main is TestMain of every package that tries the product.
func Main(m *testing.M) {
	flag.Parse()
	os.Exit(run(m))
}

func run(m *testing.M) int {
	if testing.Short() {
		return m.Run()
	}
	if Binary = os.Getenv("E2E_BINARY"); Binary != "" {
		return m.Run()
	}
	dir, err := os.MkdirTemp("", "shardy-e2e-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(dir)
	Binary = filepath.Join(dir, "shardy")
	build := exec.Command("go", append(append([]string{"build"}, buildFlags...), "-o", Binary, "github.com/shardy-network/orchestrator/cmd/shardy")...)
	if out, err := build.CombinedOutput(); err != nil {
		fmt.Fprintf(os.Stderr, "build: %v\n%s", err, out)
		return 1
	}
	return m.Run()
}

// Long leaves a test out under -short.
func SkipShort(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("runs processes; not with -short")
	}
}

// Dice are a test's own. The seed is printed when it fails.
func Rand(t *testing.T) *rand.Rand {
	t.Helper()
	seed := *seedFlag
	if seed == 0 {
		seed = uint64(time.Now().UnixNano())
	}
	t.Logf("-seed %d", seed)
	return rand.New(rand.NewPCG(seed, 0))
}

// Patience bounds a wait that takes d at most on a quiet machine. Others may need the machine at the same time: nobody is
// to fail because of them, and who waits for a fact goes on as soon as it is there.
func Timeout(d time.Duration) time.Duration { return 4 * Scale(d) }

// Pace is a time that the product is given, or that a fault lasts: longer where processes look for races.
func Scale(d time.Duration) time.Duration {
	if RaceEnabled {
		return 5 * d
	}
	return d
}
