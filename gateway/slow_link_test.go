package gateway_test

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway"
	"github.com/shardy-network/orchestrator/gateway/agent"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

const megabit = 125_000 // bytes per second

// newTimedRig returns a pipe rig whose slots have the default timeouts and enforce them.
func newTimedRig(t *testing.T) *rig {
	r := newPipeRig(t, nil)
	r.host.ackTimeout, r.host.executionTimeout = 5*time.Second, 10*time.Second
	r.host.enforceDeadlines.Store(true)
	return r
}

// start dispatches a job with a random input of the given size, and returns the input.
func (r *rig) start(t *testing.T, job string, size int, worker []byte) []byte {
	t.Helper()
	input := make([]byte, size)
	_, _ = rand.Read(input)
	r.host.submit(job, r.spec(t, input))
	r.host.dispatch(t, job, 0, worker)
	return input
}

// expectReversed waits for the job's result, and checks that no attempt of any job was lost.
func (r *rig) expectReversed(t *testing.T, job string, input []byte) {
	t.Helper()
	got := factOf[*eventv1.ResultReturned](t, r.host, actors.SlotAddress(job, 0), nil)
	if want := sha256.Sum256(reversed(input)); !bytes.Equal(got.GetOutput().GetSha256(), want[:]) {
		t.Errorf("%s returned the wrong output", job)
	}
	if n := countFacts[*eventv1.AssignmentStripped](r.host); n != 0 {
		t.Errorf("%d attempts were lost", n)
	}
}

// The inputs wait for each other, the results wait for each other, and the acknowledgements wait for
// the results.
func TestLargeTasksCrossASlowLink(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	for name, c := range map[string]struct{ down, up, size int }{
		"1 Mbit/s":           {megabit, megabit, 2_000_000},
		"slower uplink":      {4 * megabit, megabit / 2, 1_000_000},
		"above minimum rate": {20 << 10, 20 << 10, 300_000},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r, l := newTimedRig(t), &link{delay: 65 * time.Millisecond}
				a := l.startAgent(t, r, func(c *agent.Config) { c.Prefetch = 5 })
				l.down.rate.Store(int64(c.down))
				l.up.rate.Store(int64(c.up))
				var inputs [][]byte
				for i, size := range []int{c.size, c.size, c.size, c.size, 10} {
					inputs = append(inputs, r.start(t, fmt.Sprint("job", i), size, a.PublicKey()))
					synctest.Wait()
				}
				for i, input := range inputs {
					r.expectReversed(t, fmt.Sprint("job", i), input)
				}
				if n := l.down.carried.Load(); n > int64(4*c.size+20_000) {
					t.Errorf("%d bytes were sent for inputs of %d", n, 4*c.size)
				}
			})
		})
	}
}

func TestStalledTransferLosesItsAttempt(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		slow func(*link) *direction
		want eventv1.StripReason
	}{
		"input":  {func(l *link) *direction { return &l.down }, eventv1.StripReason_STRIP_REASON_ACK_TIMEOUT},
		"result": {func(l *link) *direction { return &l.up }, eventv1.StripReason_STRIP_REASON_EXECUTION_TIMEOUT},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r, l := newTimedRig(t), new(link)
				a := l.startAgent(t, r, func(c *agent.Config) { c.Runner = newTimedRunner(time.Second) })
				c.slow(l).rate.Store(megabit)
				r.start(t, "job", 4_000_000, a.PublicKey())
				time.Sleep(20 * time.Second)
				if n := countFacts[*eventv1.AssignmentStripped](r.host); n != 0 {
					t.Fatal("the attempt was lost while its transfer made progress")
				}
				c.slow(l).rate.Store(4 << 10)
				slowed := time.Now()
				r.expectStripped(t, "job", c.want)
				if took := time.Since(slowed); took > 25*time.Second {
					t.Errorf("the worker kept the task for %s at a quarter of the minimum rate", took)
				}
			})
		})
	}
}

func TestTricklingUploadEndsTheSession(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, l := newPipeRig(t, nil), new(link)
		a := l.startAgent(t, r, nil)
		l.up.rate.Store(4 << 10)
		r.start(t, "job", 1_000_000, a.PublicKey())
		time.Sleep(time.Minute + time.Second)
		if n := r.gw.Stats().Closed["PAYLOAD_MISSING"]; n != 1 {
			t.Fatalf("%d sessions were closed for a missing payload, want 1", n)
		}
	})
}

func TestLaterUploadsDoNotExcuseATask(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newTimedRig(t)
		w, _ := r.join(t, nil)
		kept, _ := w.assign("kept", r.spec(t, []byte("a")))
		w.sendAck(kept.GetToken())
		output := make([]byte, 64<<10)
		for i := range 25 {
			m, _ := w.assign(fmt.Sprint("job", i), r.spec(t, []byte("a")))
			w.sendResult(w.result(m, output), output)
			time.Sleep(time.Second)
		}
		if n := countFacts[*eventv1.ExecutionTimedOut](r.host); n != 1 {
			t.Fatalf("%d tasks timed out, want 1", n)
		}
	})
}

func TestUnexpectedUploadDoesNotExcuseATask(t *testing.T) {
	t.Parallel()
	for name, spoil := range map[string]func(*eventv1.JobSpec) (tokenOffset uint64){
		"unknown token": func(*eventv1.JobSpec) uint64 { return 1 },
		"too large":     func(s *eventv1.JobSpec) uint64 { s.Output = &eventv1.OutputSpec{MaxBytes: 100}; return 0 },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r, l := newTimedRig(t), new(link)
				r.dialer = l.dialer(t, r)
				w, _ := r.join(t, nil)
				spec, output := r.spec(t, []byte("a")), make([]byte, 500_000)
				offset := spoil(spec)
				m, _ := w.assign("job", spec)
				w.ack(m)
				result := w.result(m, output)
				result.Token += offset
				l.up.rate.Store(20 << 10)
				w.sendResult(result, output)
				time.Sleep(12 * time.Second)
				if n := countFacts[*eventv1.ExecutionTimedOut](r.host); n != 1 {
					t.Errorf("%d tasks timed out, want 1", n)
				}
			})
		})
	}
}

func TestDispatcherLearnsOfSlowTransfers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, l := newTimedRig(t), new(link)
		a := l.startAgent(t, r, func(c *agent.Config) { c.Runner = newTimedRunner(time.Second) })
		l.down.rate.Store(megabit)
		l.up.rate.Store(megabit)
		input := r.start(t, "job", 2_000_000, a.PublicKey())
		var got []linkReport
		for _, wait := range []time.Duration{8 * time.Second, 16 * time.Second} {
			r.host.mu.Lock()
			r.host.links = []linkReport{{}}
			r.host.mu.Unlock()
			time.Sleep(wait)
			r.host.mu.Lock()
			got = append(got, r.host.links[len(r.host.links)-1])
			r.host.mu.Unlock()
		}
		r.expectReversed(t, "job", input)
		if down, up := got[0], got[1]; !down.moving || !up.moving || up.rate < megabit*9/10 || up.rate > megabit*11/10 {
			t.Errorf("the reports during the download and the upload were %+v and %+v", down, up)
		}
	})
}

func TestBrokenTransferResumes(t *testing.T) {
	t.Parallel()
	const size = 2_000_000
	for name, slow := range map[string]func(*link) *direction{
		"input":  func(l *link) *direction { return &l.down },
		"result": func(l *link) *direction { return &l.up },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r, l := newTimedRig(t), &link{delay: 20 * time.Millisecond}
				a := l.startAgent(t, r, nil)
				slow(l).rate.Store(megabit)
				input := r.start(t, "job", size, a.PublicKey())
				for range 3 {
					time.Sleep(4 * time.Second)
					l.cut()
				}
				r.expectReversed(t, "job", input)
				if down, up := l.down.carried.Load(), l.up.carried.Load(); max(down, up) > size+20_000 {
					t.Errorf("%d bytes went down and %d up, for payloads of %d", down, up, size)
				}
			})
		})
	}
}

// reconnect opens a session and returns its Welcome.
func (r *rig) reconnect(t *testing.T, old *scriptedWorker, held ...uint64) (*scriptedWorker, *workerv1.Welcome) {
	t.Helper()
	w := r.dial(t, old.key)
	w.hello()
	w.sendMessage(&workerv1.FromWorker{Kind: &workerv1.FromWorker_Proof{Proof: w.proof(held...)}})
	m, _ := w.await("welcome", func(m *workerv1.FromOrchestrator) bool { return m.GetWelcome() != nil })
	return w, m.GetWelcome()
}

// The worker replaces a connection that the gateway still considers open.
func TestPartialResultIsOptionalAndExpires(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		wait   time.Duration
		resume bool
	}{"resumed": {resume: true}, "ignored": {}, "expired": {wait: 2 * time.Minute}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r, l := newPipeRig(t, nil), new(link)
				direct := r.dialer
				r.dialer = l.dialer(t, r)
				old, _ := r.join(t, nil)
				m, output := old.assign("job", r.spec(t, bytes.Repeat([]byte("0123456789"), 50_000)))
				result := old.result(m, output)
				l.up.rate.Store(megabit)
				old.sendResult(result, output)
				time.Sleep(time.Second)
				r.dialer = direct
				w, welcome := r.reconnect(t, old, m.GetToken())
				have := welcome.GetPartialResult().GetSize()
				if have < 100_000 || have > megabit {
					t.Fatalf("the gateway kept %d bytes of one second's upload", have)
				}
				if c.wait > 0 {
					time.Sleep(c.wait)
					if _, welcome := r.reconnect(t, old); welcome.GetPartialResult() != nil {
						t.Fatal("the gateway still has the partial result")
					}
					return
				}
				if c.resume {
					result.OutputOffset, output = have, output[have:]
				}
				w.sendResult(result, output)
				if o := w.outcome(m.GetToken()).GetOutcome(); o != workerv1.TaskOutcome_TASK_OUTCOME_RECORDED {
					t.Fatalf("outcome %s", o)
				}
			})
		})
	}
}

func TestResultWithUnknownOffsetIsRequestedAgain(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	w, _ := r.join(t, nil)
	m, output := w.assign("job", r.spec(t, []byte("input")))
	result := w.result(m, output)
	result.OutputOffset = 2
	w.sendResult(result, output[2:])
	w.expectClose(workerv1.ErrorCode_ERROR_CODE_UNAVAILABLE)
	if _, resumed := r.join(t, w.key, m.GetToken()); len(resumed) != 1 {
		t.Fatal("the worker lost its task")
	}
}

// A worker that has many credits from tiny tasks is assigned many large ones.
func TestLargeInputsWaitAndGoBackWhenCreditsFall(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newPipeRig(t, nil)
		w, _ := r.join(t, nil)
		spec := r.spec(t, make([]byte, 2<<20))
		for i := range 40 { // They exceed MaxQueue, and the worker reads none.
			r.host.submit(fmt.Sprint("job", i), spec)
			r.host.dispatch(t, fmt.Sprint("job", i), 0, w.public())
		}
		w.sendMessage(&workerv1.FromWorker{Kind: &workerv1.FromWorker_Credits{Credits: &workerv1.Credits{Credits: 5}}})
		r.expectStripped(t, "job39", eventv1.StripReason_STRIP_REASON_UNDELIVERED)
		for range 5 {
			w.await("task", func(m *workerv1.FromOrchestrator) bool { return m.GetTaskAssign() != nil })
		}
		synctest.Wait()
		if n := countFacts[*eventv1.AssignmentStripped](r.host); n != 35 {
			t.Fatalf("%d tasks were given back, want 35", n)
		}
	})
}

// A worker that reads nothing is not blamed for the tasks that were never sent to it.
func TestWorkerThatStopsReading(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newTimedRig(t)
		w, _ := r.join(t, nil)
		r.start(t, "sent", 5<<20, w.public())
		r.start(t, "waiting", 10, w.public())
		r.expectStripped(t, "sent", eventv1.StripReason_STRIP_REASON_ACK_TIMEOUT)
		r.expectStripped(t, "waiting", eventv1.StripReason_STRIP_REASON_UNDELIVERED)
		time.Sleep(26 * time.Second)
		if n := r.gw.Stats().Sessions; n != 0 {
			t.Fatal("the session outlived its write timeout")
		}
	})
}

// If the connection broke during another input, the worker would replace the part that it has kept.
func TestPartialInputIsSentFirst(t *testing.T) {
	t.Parallel()
	const cache = 4 << 10
	for name, size := range map[string]int{"cached": 1, "read from the store": cache} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newPipeRig(t, func(c *gateway.Config, d *gateway.Deps) {
					withoutTrials(c, d)
					c.InputCache, d.Blobs = cache, &countingBlobs{Blobs: d.Blobs}
				})
				old, _ := r.join(t, nil)
				for i := range 99 {
					old.assign(fmt.Sprint("job", i), r.spec(t, fmt.Append(nil, "input", i)))
				}
				last, _ := old.assign("partial", r.spec(t, make([]byte, size)))
				w := r.dial(t, old.key)
				w.hello()
				proof := w.proof()
				// A size of 0 lets the scripted worker receive the whole input.
				proof.PartialInput = &workerv1.Partial{Sha256: last.GetInputSha256()}
				w.sendMessage(&workerv1.FromWorker{Kind: &workerv1.FromWorker_Proof{Proof: proof}})
				w.profile(honestProfile())
				if m, _ := w.await("task", isAssign); m.GetTaskAssign().GetToken() != last.GetToken() {
					t.Errorf("%s was sent before the partial input", m.GetTaskAssign().GetJob())
				}
				for range 99 {
					w.await("the other tasks", isAssign)
				}
			})
		})
	}
}
