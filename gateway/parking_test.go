package gateway_test

import (
	"bytes"
	"crypto/ed25519"
	"runtime"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// countReaders returns the number of reader goroutines of all sessions.
func countReaders() int {
	stacks := make([]byte, 4<<20)
	return bytes.Count(stacks[:runtime.Stack(stacks, true)], []byte("gateway.(*session).readLoop"))
}

// An idle session has no goroutine. A session with tasks keeps its goroutine until it has been idle
// for a while.
func TestIdleSessionHasNoGoroutine(t *testing.T) {
	soaktest.SkipShort(t)
	if runtime.GOOS != "linux" {
		t.Skip("parking requires epoll")
	}
	// The idle workers in this test do not answer pings.
	r := newRig(t, func(c *gateway.Config, _ *gateway.Deps) { c.PingInterval, c.Silence = time.Second, time.Hour })
	become := func(what string, want int) {
		t.Helper()
		for end := time.Now().Add(testTimeout); countReaders() != want; time.Sleep(5 * time.Millisecond) {
			if time.Now().After(end) {
				t.Fatalf("%s: timed out with %d reader goroutines", what, countReaders())
			}
		}
	}
	var workers []*scriptedWorker
	for range 5 {
		_, key, _ := ed25519.GenerateKey(nil)
		w, _ := r.join(t, key)
		workers = append(workers, w)
	}
	become("five idle sessions are parked", 0)
	w := workers[2]
	for i, job := range []string{"00000000000000000000000001", "00000000000000000000000002"} {
		m, input := w.assign(job, r.spec(t, []byte{byte(i), 2, 3}))
		w.sendAck(m.GetToken())
		become("the session with a task has a reader", 1)
		output := reversed(input)
		result := w.result(m, output)
		w.attest(m, result)
		w.sendResult(result, output)
		if s := w.outcome(m.GetToken()); s.GetOutcome() != workerv1.TaskOutcome_TASK_OUTCOME_RECORDED {
			t.Fatalf("job %s: %v", job, s)
		}
	}
	go func() { // Answer pings until the test ends.
		for {
			if _, _, err := w.receive(); err != nil {
				return
			}
		}
	}()
	become("the session is parked again", 0)
	if n := r.gw.Stats().Sessions; n < 1 {
		t.Fatalf("%d sessions are left, so the goroutine count proves nothing", n)
	}
	if n := countFacts[*eventv1.ResultReturned](r.host); n != 2 {
		t.Fatalf("%d results were recorded, want 2", n)
	}
}
