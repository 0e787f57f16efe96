package gateway_test

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/gateway"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// Workers are not blamed for silence or disconnection during a pause of the gateway's own process.
func TestWorkersAreNotBlamedForProcessPause(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var paused atomic.Bool
		paused.Store(true)
		r := newPipeRig(t, func(c *gateway.Config, d *gateway.Deps) {
			c.PingInterval, c.DropGrace = 100*time.Millisecond, time.Nanosecond
			d.Paused = func() (woke, forgiven time.Time) {
				if !paused.Load() {
					return woke, forgiven
				}
				return time.Now(), time.Now().Add(time.Minute)
			}
		})
		w, _ := r.join(t, nil)
		m, _ := w.assign("job", r.spec(t, []byte("a")))
		w.ack(m)
		time.Sleep(500 * time.Millisecond) // The worker answers no pings for more than four intervals.
		if s := r.gw.Stats(); s.Sessions != 1 || len(s.Closed) != 0 {
			t.Fatalf("%+v", s)
		}
		_ = w.conn.Close()
		eventually(t, "disconnected", func() bool { return r.gw.Stats().Waiting == 1 })
		if _, resume := r.join(t, w.key, m.GetToken()); len(resume) != 1 {
			t.Fatal("the task was not resumed")
		}
		paused.Store(false)
		// Without the pause, silence ends the session.
		r.expectStripped(t, "job", eventv1.StripReason_STRIP_REASON_SOCKET_DROPPED)
	})
}

// A challenge during which this process was paused is repeated, and its first measurement is not
// recorded.
func TestChallengeIsRepeatedAfterProcessPause(t *testing.T) {
	t.Parallel()
	var woke atomic.Pointer[time.Time]
	woke.Store(&time.Time{})
	r := newRig(t, func(_ *gateway.Config, d *gateway.Deps) {
		d.Paused = func() (time.Time, time.Time) { return *woke.Load(), time.Time{} }
	})
	w := r.introduce(t, honestProfile())
	asked := 0
	m := w.answerChallenges(func(c *workerv1.BenchmarkChallenge) *workerv1.BenchmarkAnswer {
		if !c.GetPrepare() {
			if asked++; asked == 1 {
				now := time.Now()
				woke.Store(&now)
			}
		}
		return rightAnswer(c)
	})
	if m.GetAdmitted() == nil || asked != countFacts[*eventv1.ChallengePassed](r.host)+1 {
		t.Fatalf("got %v after %d challenges, of which %d were recorded as passed", m, asked, countFacts[*eventv1.ChallengePassed](r.host))
	}
}
