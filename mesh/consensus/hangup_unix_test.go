//go:build unix

package consensus

import (
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"syscall"
	"testing"
	"time"
)

// TestManyBlocksLeaveNothingBehind checks that goroutines do not accumulate with blocks, and that SIGHUP
// afterwards reaches its subscriber instead of crashing the process. It runs in a process of its own,
// because the signal would also reach the engines of other tests.
func TestManyBlocksLeaveNothingBehind(t *testing.T) {
	const child = "CONSENSUS_HANGUP_TEST"
	if os.Getenv(child) == "" {
		t.Parallel()
		cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), child+"=1")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return
	}
	hangups := make(chan os.Signal, 1)
	subscribe := func() { signal.Notify(hangups, syscall.SIGHUP) }
	subscribe()
	net := newNetwork(t, 1, func(c *Config) {
		c.BatchInterval = time.Millisecond
		c.OnHangupReset = subscribe
	})
	nodes := net.startAll()
	before := runtime.NumGoroutine()
	for i := range maxStoppedWALs + 5 {
		net.submit(nodes, toyTx(i))
		net.awaitTxs(nodes, toyTxs(i, 1))
	}
	net.await("the goroutines of the first blocks to end", func() bool { return runtime.NumGoroutine() < before+maxStoppedWALs/2 })
	if err := syscall.Kill(os.Getpid(), syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
	net.await("the signal", func() bool { return len(hangups) > 0 })
}
