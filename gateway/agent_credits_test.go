package gateway_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/dispatch"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway"
	"github.com/shardy-network/orchestrator/gateway/agent"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

func (h *fakeHost) credits(key []byte) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return int(h.ready[string(key)].Credits)
}

// feed acts as the dispatcher: it keeps the agent's credits in use until n tasks have returned. It
// returns the time that this took.
func (r *rig) feed(t *testing.T, a *agent.Agent, name string, n int, input []byte) time.Duration {
	t.Helper()
	begin, spec, before := time.Now(), r.spec(t, input), r.gw.Stats().Recorded
	for sent, returned := 0, 0; returned < n; returned = int(r.gw.Stats().Recorded - before) {
		for ; sent < n && sent-returned < r.host.credits(a.PublicKey()); sent++ {
			r.host.submit(fmt.Sprint(name, sent), spec)
			r.host.dispatch(t, fmt.Sprint(name, sent), 0, a.PublicKey())
		}
		if time.Sleep(5 * time.Millisecond); time.Since(begin) > 5*time.Minute {
			t.Fatalf("only %d of %d tasks returned", returned, n)
		}
	}
	return time.Since(begin)
}

func TestCreditsCoverTheRoundTrip(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, runner := newPipeRig(t, withoutTrials), newTimedRunner(2*time.Millisecond)
		a := (&link{delay: 65 * time.Millisecond}).startAgent(t, r, func(c *agent.Config) { c.Runner = runner })
		if took := r.feed(t, a, "tiny", 500, []byte("input")); took > 1400*time.Millisecond {
			t.Errorf("tasks of 1 s in total took %s", took)
		}
		// The tasks waited for up to 300 ms at the worker, which must not make it look slow.
		r.host.mu.Lock()
		for _, x := range r.host.facts {
			if f, ok := x.fact.(*eventv1.ResultReturned); ok && f.GetRunMs() > 5 {
				t.Errorf("%s: a task of 2 ms ran for %d ms", x.to, f.GetRunMs())
				break
			}
		}
		r.host.mu.Unlock()

		runner.takes.Store(int64(5 * time.Second))
		for _, job := range []string{"long", "queued"} {
			r.host.submit(job, r.spec(t, []byte("input")))
			r.host.dispatch(t, job, 0, a.PublicKey())
		}
		time.Sleep(time.Second)
		if n := r.host.credits(a.PublicKey()); n != 2 {
			t.Errorf("%d credits during the first long task, want 2", n)
		}
	})
}

func TestIdleAgentReturnsToInitialCredits(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		takes    time.Duration
		prefetch int
		busy     int
	}{
		"short tasks":    {takes: 10 * time.Millisecond, busy: 4 + 20},
		"long tasks":     {takes: 10 * time.Second, busy: 4 + 1},
		"fixed prefetch": {takes: 10 * time.Millisecond, prefetch: 2, busy: 8},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newPipeRig(t, nil)
				a := new(link).startAgent(t, r, func(cfg *agent.Config) {
					cfg.Runner, cfg.Runners, cfg.Prefetch = newTimedRunner(c.takes), 4, c.prefetch
				})
				r.feed(t, a, "job", 8, []byte("input"))
				if n := r.host.credits(a.PublicKey()); n != c.busy {
					t.Errorf("%d credits after the tasks, want %d", n, c.busy)
				}
				time.Sleep(2 * time.Second)
				if n := r.host.credits(a.PublicKey()); n != 8 {
					t.Errorf("%d credits when idle, want 8", n)
				}
			})
		})
	}
}

// The worker has two cores and has acknowledged 40 tasks.
func TestLongQueueIsTakenBackWhenCreditsStayLow(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		credits []uint32 // one each second
		kept    int
	}{
		"far lower":        {[]uint32{5}, 5},
		"below the cores":  {[]uint32{1}, 4},
		"somewhat lower":   {[]uint32{20}, 40},
		"briefly lower":    {[]uint32{3, 40}, 40},
		"paused":           {[]uint32{0}, 40},
		"lower and paused": {[]uint32{3, 0}, 40},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newPipeRig(t, withoutTrials)
				r.host.executionTimeout = time.Minute
				w, _ := r.join(t, nil)
				var tokens []uint64
				for i := range 40 {
					m, _ := w.assign(fmt.Sprint("job", i), r.spec(t, []byte("input")))
					tokens = append(tokens, m.GetToken())
				}
				w.sendAck(tokens...)
				for _, n := range c.credits {
					w.sendMessage(&workerv1.FromWorker{Kind: &workerv1.FromWorker_Credits{Credits: &workerv1.Credits{Credits: n}}})
					time.Sleep(time.Second)
				}
				time.Sleep(3 * time.Second)
				if n := countFacts[*eventv1.AssignmentStripped](r.host); n != 40-c.kept {
					t.Fatalf("%d tasks were taken back, want %d", n, 40-c.kept)
				}
				for i := c.kept; i < 40; i++ {
					if f := factOf[*eventv1.AssignmentStripped](t, r.host, actors.SlotAddress(fmt.Sprint("job", i), 0), nil); f.GetCounts() {
						t.Errorf("job%d lost an attempt", i)
					}
					w.await("cancellation", func(m *workerv1.FromOrchestrator) bool { return m.GetTaskCancel() != nil })
				}
			})
		})
	}
}

// A worker takes the late acknowledgement of a large result for a slow link, and lowers its credits. It has finished its
// queue by then, so there is nothing to take back.
func TestOutageOfTheLogTakesNoTasksBack(t *testing.T) {
	t.Parallel()
	for _, outage := range []time.Duration{300 * time.Millisecond, 1900 * time.Millisecond, 8 * time.Second} {
		t.Run(outage.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r, input := newPipeRig(t, withoutTrials), make([]byte, 2048)
				r.host.executionTimeout = time.Minute
				a := new(link).startAgent(t, r, func(c *agent.Config) { c.Runner = newTimedRunner(2 * time.Millisecond) })
				r.feed(t, a, "before", 100, input)
				queued := r.host.credits(a.PublicKey())
				if queued < 20 {
					t.Fatalf("%d credits, want a long queue", queued)
				}
				for i := range queued {
					r.host.submit(fmt.Sprint("queued", i), r.spec(t, input))
					r.host.dispatch(t, fmt.Sprint("queued", i), 0, a.PublicKey())
				}
				r.host.unavailable.Store(true)
				time.Sleep(outage)
				r.host.unavailable.Store(false)
				r.host.eventually(t, "lower credits", func() bool { return int(r.host.ready[string(a.PublicKey())].Credits) < queued/2 })
				time.Sleep(10 * time.Second)
				returned, stripped := countFacts[*eventv1.ResultReturned](r.host), countFacts[*eventv1.AssignmentStripped](r.host)
				if returned != 100+queued || stripped != 0 {
					t.Errorf("%d of %d tasks returned, and %d were stripped", returned, 100+queued, stripped)
				}
			})
		})
	}
}

func TestHandshakeDuringAnOutageCollectsNoLongQueue(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newPipeRig(t, withoutTrials)
		r.host.unavailable.Store(true)
		time.AfterFunc(4*time.Second, func() { r.host.unavailable.Store(false) })
		a := (&link{delay: 10 * time.Millisecond}).startAgent(t, r, func(c *agent.Config) { c.Runner = newTimedRunner(200 * time.Millisecond) })
		r.feed(t, a, "job", 40, []byte("input")) // It fails if a task is taken back.
	})
}

func TestCreditsCoverAVeryLongRoundTrip(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newPipeRig(t, func(c *gateway.Config, d *gateway.Deps) {
			withoutTrials(c, d)
			// At this distance the worker measures below its claim. Without demand, rechecks would pause it.
			withDemand(d, dispatch.Demand{Current: true})
		})
		a := (&link{delay: 400 * time.Millisecond}).startAgent(t, r, func(c *agent.Config) { c.Runner = newTimedRunner(50 * time.Millisecond) })
		r.feed(t, a, "job", 100, []byte("input"))
		if n := r.host.credits(a.PublicKey()); n != 1+33 {
			t.Errorf("%d credits, want 34", n)
		}
	})
}

func TestQueueTimeNeedsAnEarlierResult(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newPipeRig(t, nil)
		w, _ := r.join(t, nil)
		task, input := w.assign("job", r.spec(t, []byte("input")))
		w.sendAck(task.GetToken())
		time.Sleep(3 * time.Second)
		result := w.result(task, input)
		result.QueuedMs = 2900
		w.sendResult(result, input)
		if got := factOf[*eventv1.ResultReturned](t, r.host, actors.SlotAddress("job", 0), nil); got.GetRunMs() != 3000 {
			t.Fatalf("the task ran for %d ms, want 3000", got.GetRunMs())
		}
	})
}

// runnerFunc runs tasks with a function, and benchmarks like a reverseRunner.
type runnerFunc func(agent.Task) (agent.Result, error)

func (runnerFunc) Load(context.Context, [32]byte, []byte) error { return nil }

func (f runnerFunc) Run(ctx context.Context, t agent.Task) (agent.Result, error) {
	if t.Job == "" {
		return new(reverseRunner).Run(ctx, t)
	}
	return f(t)
}

func TestAgentSendsMoreResultsThanItsConnectionQueues(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, output := newPipeRig(t, nil), make([]byte, 12<<20)
		a := (&link{delay: time.Millisecond}).startAgent(t, r, func(c *agent.Config) {
			c.Prefetch, c.Runner = 4, runnerFunc(func(agent.Task) (agent.Result, error) {
				return agent.Result{Status: eventv1.ResultStatus_RESULT_STATUS_OK, Output: output}, nil
			})
		})
		r.feed(t, a, "job", 4, []byte("input"))
		if n := countFacts[*eventv1.WorkerConnected](r.host); n != 1 {
			t.Errorf("the worker connected %d times, want 1", n)
		}
	})
}

func TestAgentReportsTaskThatFailsDuringHandshake(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, l, fail := newPipeRig(t, nil), &link{delay: 50 * time.Millisecond}, make(chan struct{})
		a := l.startAgent(t, r, func(c *agent.Config) {
			c.Runner = runnerFunc(func(agent.Task) (agent.Result, error) { <-fail; return agent.Result{}, errors.New("no memory") })
		})
		r.host.submit("job", r.spec(t, []byte("input")))
		r.host.dispatch(t, "job", 0, a.PublicKey())
		factOf[*eventv1.TaskAcked](t, r.host, actors.SlotAddress("job", 0), nil)
		first := factOf[*eventv1.WorkerConnected](t, r.host, actors.WorkerAddress(a.PublicKey()), nil)
		l.cut()
		factOf(t, r.host, actors.WorkerAddress(a.PublicKey()), func(f *eventv1.WorkerConnected) bool { return f != first })
		close(fail) // The worker has listed the task in its Proof, and Welcome is on its way.
		r.expectStripped(t, "job", eventv1.StripReason_STRIP_REASON_WORKER_FAILED)
	})
}

// Tiny tasks raise the credits, and the tasks that fill them have large outputs.
func TestAgentWaitsWhileItHoldsLargeOutputs(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, l, large := newPipeRig(t, withoutTrials), &link{delay: time.Millisecond}, make([]byte, 8<<20)
		var produced atomic.Int64
		a := l.startAgent(t, r, func(c *agent.Config) {
			c.Runner = runnerFunc(func(task agent.Task) (agent.Result, error) {
				result := agent.Result{Status: eventv1.ResultStatus_RESULT_STATUS_OK}
				if string(task.Input) == "large" {
					time.Sleep(10 * time.Millisecond)
					produced.Add(1)
					result.Output = large
				}
				return result, nil
			})
		})
		r.feed(t, a, "tiny", 50, []byte("tiny"))
		const tasks = 12
		if n := r.host.credits(a.PublicKey()); n < tasks {
			t.Fatalf("%d credits after tiny tasks", n)
		}
		l.up.rate.Store(megabit)
		for i := range tasks {
			r.host.submit(fmt.Sprint("large", i), r.spec(t, []byte("large")))
			r.host.dispatch(t, fmt.Sprint("large", i), 0, a.PublicKey())
		}
		time.Sleep(time.Second)
		if n := produced.Load(); n != 9 {
			t.Fatalf("the worker holds %d outputs of 8 MiB, want 9", n)
		}
		l.up.rate.Store(0)
		factOf[*eventv1.ResultReturned](t, r.host, actors.SlotAddress("large0", 0), nil)
		time.Sleep(time.Second)
		if n := produced.Load(); n != tasks {
			t.Errorf("%d of %d tasks ran after the link had recovered", n, tasks)
		}
	})
}
