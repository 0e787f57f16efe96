package gateway_test

import (
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/gateway/agent"
	"github.com/shardy-network/orchestrator/gateway/agent/sharing"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func TestPausedAgentKeepsItsTaskOrHandsItBack(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		pace      sharing.Pace
		length    time.Duration
		timeLimit time.Duration
		stripped  eventv1.StripReason // unspecified if the task is kept
	}{
		"short": {pace: sharing.Paused, length: 25 * time.Second, timeLimit: time.Hour},
		"long": {
			pace: sharing.Paused, length: time.Minute, timeLimit: time.Hour,
			stripped: eventv1.StripReason_STRIP_REASON_DRAINED,
		},
		"late after resuming": {
			pace: sharing.Paused, length: 5 * time.Second, timeLimit: 10 * time.Second,
			stripped: eventv1.StripReason_STRIP_REASON_DRAINED,
		},
		"late at a low share": {
			pace: sharing.Reduced, length: time.Minute, timeLimit: 10 * time.Second,
			stripped: eventv1.StripReason_STRIP_REASON_DRAINED,
		},
		"stopped": {
			pace: sharing.Stopped, length: time.Minute, timeLimit: 10 * time.Second,
			stripped: eventv1.StripReason_STRIP_REASON_DRAINED,
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newPipeRig(t, nil)
				r.host.executionTimeout = c.timeLimit
				runner := &reverseRunner{hold: make(chan struct{}), began: make(chan string, 2)}
				key, a, _ := startAgent(t, r, func(cfg *agent.Config) {
					cfg.Runner = runner
					cfg.Dial = r.dialer
					cfg.HTTP = &http.Client{Transport: &http.Transport{DialContext: r.dialer, DisableKeepAlives: true}}
				})
				start := func(job string) {
					r.host.waitReady(t, key)
					r.host.submit(job, r.spec(t, []byte(job)))
					r.host.dispatch(t, job, 0, key)
				}
				start("first")
				<-runner.began
				a.SetPace(c.pace)
				if c.pace >= sharing.Paused {
					r.host.eventually(t, "no credits", func() bool { return r.host.ready[string(key)].Credits == 0 })
				}
				time.Sleep(c.length)
				a.SetPace(sharing.Full)
				job := "first"
				if c.stripped != eventv1.StripReason_STRIP_REASON_UNSPECIFIED {
					f := factOf[*eventv1.AssignmentStripped](t, r.host, actors.SlotAddress(job, 0), nil)
					if f.Reason != c.stripped || f.Counts {
						t.Fatalf("stripped: %v", f)
					}
					time.Sleep(10 * time.Second)
					job = "second"
					start(job)
				}
				close(runner.hold)
				factOf[*eventv1.ResultReturned](t, r.host, actors.SlotAddress(job, 0), nil)
			})
		})
	}
}

func TestThrottledAgentDeclaresItsShareAndHandsBackOnlyTheLateTask(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newPipeRig(t, nil)
		r.host.executionTimeout = time.Minute
		runner := &reverseRunner{hold: make(chan struct{}), began: make(chan string, 2)}
		key, a, _ := startAgent(t, r, func(cfg *agent.Config) {
			cfg.Runner = runner
			cfg.Runners = 2
			cfg.Dial = r.dialer
			cfg.HTTP = &http.Client{Transport: &http.Transport{DialContext: r.dialer, DisableKeepAlives: true}}
		})
		r.host.waitReady(t, key)
		a.SetPace(sharing.Reduced)
		a.SetCPUShare(30)
		r.host.eventually(t, "the share", func() bool { return r.host.ready[string(key)].CPUShare == 30 })
		for _, job := range []string{"late", "kept"} {
			r.host.submit(job, r.spec(t, []byte(job)))
			r.host.dispatch(t, job, 0, key)
			time.Sleep(35 * time.Second)
		}
		f := factOf[*eventv1.AssignmentStripped](t, r.host, actors.SlotAddress("late", 0), nil)
		if status := a.Status(); f.Counts || status.HandedBack != 1 || len(status.Running) != 1 {
			t.Fatalf("stripped: %v; status: %+v", f, status)
		}
		close(runner.hold)
		factOf[*eventv1.ResultReturned](t, r.host, actors.SlotAddress("kept", 0), nil)
	})
}
