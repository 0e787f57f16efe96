package gateway_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway"
	"github.com/shardy-network/orchestrator/gateway/agent"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

func isAssign(m *workerv1.FromOrchestrator) bool { return m.GetTaskAssign() != nil }

// longDropGrace sets a grace period that no test outlasts, even on a slow machine.
func longDropGrace(c *gateway.Config, _ *gateway.Deps) { c.DropGrace = time.Minute }

// A worker whose connection broke continues with the tasks that it holds. Tasks that were lost in
// transit are sent again.
func TestBrokenConnectionCostsNoAttempt(t *testing.T) {
	t.Parallel()
	r := newRig(t, longDropGrace)
	w, _ := r.join(t, nil)
	running, _ := w.assign("running", r.spec(t, []byte("a")))
	w.ack(running)
	lost, _ := w.assign("lost", r.spec(t, []byte("b")))
	_ = w.conn.Close()
	r.host.eventually(t, "the disconnected worker has no credits", func() bool { return r.host.ready[string(w.public())].Credits == 0 })
	again, resume := r.join(t, w.key, running.GetToken())
	if !slices.Equal(resume, []uint64{running.GetToken()}) {
		t.Fatalf("resumed %v, want %d", resume, running.GetToken())
	}
	m, input := again.await("the lost task", isAssign)
	if m.GetTaskAssign().GetToken() != lost.GetToken() || string(input) != "b" {
		t.Fatalf("resent %v with input %q, want the lost task", m, input)
	}
	for _, task := range []*workerv1.TaskAssign{running, lost} {
		again.sendResult(again.result(task, []byte("x")), []byte("x"))
		if o := again.outcome(task.GetToken()).GetOutcome(); o != workerv1.TaskOutcome_TASK_OUTCOME_RECORDED {
			t.Errorf("%s: %s", task.GetJob(), o)
		}
	}
	r.host.mu.Lock()
	if n := r.host.gone[string(w.public())]; n != 0 { // WorkerGone would make the dispatcher forget the worker's tasks.
		t.Errorf("WorkerGone was called %d times, want 0", n)
	}
	r.host.mu.Unlock()
	if n := countFacts[*eventv1.AssignmentStripped](r.host); n != 0 {
		t.Errorf("%d tasks were stripped, want 0", n)
	}
}

func TestWorkerThatDoesNotReconnectLosesItsTasks(t *testing.T) {
	t.Parallel()
	r := newRig(t, func(c *gateway.Config, _ *gateway.Deps) { c.DropGrace = 50 * time.Millisecond })
	w, _ := r.join(t, nil)
	w.assign("a", r.spec(t, []byte("a")))
	w.assign("b", r.spec(t, []byte("b")))
	_ = w.conn.Close()
	r.expectStripped(t, "a", eventv1.StripReason_STRIP_REASON_SOCKET_DROPPED)
	r.expectStripped(t, "b", eventv1.StripReason_STRIP_REASON_SOCKET_DROPPED)
	factOf[*eventv1.WorkerDisconnected](t, r.host, actors.WorkerAddress(w.public()), nil)
	r.host.eventually(t, "gone", func() bool { return r.host.gone[string(w.public())] == 1 })
	if n := r.gw.Stats().Waiting; n != 0 {
		t.Errorf("%d tasks still wait for their worker, want 0", n)
	}
}

// A worker that closes the connection or announces that it is leaving gets no grace period.
func TestDeliberateDisconnectGetsNoGracePeriod(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*scriptedWorker){
		"close frame": func(w *scriptedWorker) { w.conn.End(1000, "bye", testTimeout) },
		"drain": func(w *scriptedWorker) {
			w.sendMessage(&workerv1.FromWorker{Kind: &workerv1.FromWorker_Drain{Drain: &workerv1.Drain{}}})
			w.rig.host.eventually(w.t, "draining", func() bool { return w.rig.host.draining[string(w.public())] })
			_ = w.conn.Close()
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, longDropGrace)
			w, _ := r.join(t, nil)
			task, _ := w.assign("job", r.spec(t, []byte("a")))
			w.sendAck(task.GetToken())
			end(w)
			r.expectStripped(t, "job", eventv1.StripReason_STRIP_REASON_SOCKET_DROPPED)
		})
	}
	t.Run("no grace", func(t *testing.T) {
		r := newRig(t, func(c *gateway.Config, _ *gateway.Deps) { c.DropGrace = -1 })
		w, _ := r.join(t, nil)
		w.assign("job", r.spec(t, []byte("a")))
		_ = w.conn.Close()
		r.expectStripped(t, "job", eventv1.StripReason_STRIP_REASON_SOCKET_DROPPED)
	})
}

// TestRandomReconnects repeatedly breaks a worker's connection at random points in the life of its
// tasks. It checks that each slot has one holder, that the worker resumes the tasks it still holds,
// and that an attempt is lost only if its deadline passes or the worker forgets it.
func TestRandomReconnects(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	for seed := range soaktest.Size[uint64](0, 3, 8) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { newFlakyWorker(t, seed).run(25) })
	}
}

// flakyWorker is a worker with an unreliable connection, together with the expected state of its
// tasks.
type flakyWorker struct {
	*testing.T
	rig   *rig
	rng   *rand.Rand
	w     *scriptedWorker
	held  map[uint64]*workerv1.TaskAssign
	acked map[uint64]bool
	jobs  int

	returned, lost int // numbers of slots
	late           int // the slots that are in both numbers
}

func newFlakyWorker(t *testing.T, seed uint64) *flakyWorker {
	f := &flakyWorker{T: t, rig: newRig(t, longDropGrace), rng: rand.New(rand.NewPCG(seed, 1)), held: map[uint64]*workerv1.TaskAssign{}, acked: map[uint64]bool{}}
	f.w, _ = f.rig.join(t, nil)
	return f
}

func (f *flakyWorker) run(steps int) {
	for range steps {
		switch f.rng.IntN(5) {
		case 0, 1:
			m, _ := f.w.assign(fmt.Sprint("job", f.jobs), f.rig.spec(f.T, fmt.Append(nil, f.jobs)))
			f.jobs++
			f.held[m.GetToken()] = m
		case 2:
			if m := f.randomTask(); m != nil && !f.acked[m.GetToken()] {
				f.w.ack(m)
				f.acked[m.GetToken()] = true
			}
		case 3:
			if m := f.randomTask(); m != nil {
				f.finish(m)
			}
		case 4:
			f.reconnect()
		}
	}
	for _, m := range f.held {
		f.finish(m)
	}
	if got := countFacts[*eventv1.ResultReturned](f.rig.host); got != f.returned {
		f.Errorf("%d results were recorded, want %d", got, f.returned)
	}
	if got := countFacts[*eventv1.AssignmentStripped](f.rig.host); got != f.lost {
		f.Errorf("%d attempts lost, want %d", got, f.lost)
	}
	if f.returned+f.lost-f.late != f.jobs || f.rig.gw.Stats().Waiting != 0 {
		f.Errorf("%d jobs, %d returned, %d lost; %+v", f.jobs, f.returned, f.lost, f.rig.gw.Stats())
	}
}

// randomTask returns a random task that the worker holds, or nil if it holds none.
func (f *flakyWorker) randomTask() *workerv1.TaskAssign {
	if len(f.held) == 0 {
		return nil
	}
	tokens := slices.SortedFunc(maps.Keys(f.held), func(a, b uint64) int { return int(f.held[a].GetJob()[3]) - int(f.held[b].GetJob()[3]) })
	return f.held[tokens[f.rng.IntN(len(tokens))]]
}

func (f *flakyWorker) finish(m *workerv1.TaskAssign) {
	f.Helper()
	f.w.sendResult(f.w.result(m, []byte("x")), []byte("x"))
	if o := f.w.outcome(m.GetToken()).GetOutcome(); o != workerv1.TaskOutcome_TASK_OUTCOME_RECORDED {
		f.Fatalf("%s: %s", m.GetJob(), o)
	}
	delete(f.held, m.GetToken())
	f.returned++
}

// reconnect opens a new session, either after breaking the connection or while the old one is still
// open. In the meantime a deadline may pass, a result may be in transit, and the worker may forget
// a task.
func (f *flakyWorker) reconnect() {
	f.Helper()
	late, sent, forgotten := f.randomTask(), f.randomTask(), f.randomTask()
	if sent != nil && f.rng.IntN(2) == 0 {
		f.w.sendResult(f.w.result(sent, []byte("x")), []byte("x"))
	} else {
		sent = nil
	}
	if f.rng.IntN(4) > 0 {
		_ = f.w.conn.Close()
	}
	if late != nil && late != sent && f.rng.IntN(3) == 0 {
		f.expire(late)
	} else {
		late = nil
	}
	if forgotten == late || forgotten == sent || f.rng.IntN(3) == 0 {
		forgotten = nil
	}
	var held []uint64
	for token := range f.held {
		if f.held[token] != forgotten {
			held = append(held, token)
		}
	}
	var resume []uint64
	f.w, resume = f.rig.join(f.T, f.w.key, held...)
	if forgotten != nil && !f.acked[forgotten.GetToken()] {
		if again, _ := f.w.await("forgotten task", isAssign); again.GetTaskAssign().GetToken() != forgotten.GetToken() {
			f.Fatalf("sent again: %v, want %s", again, forgotten.GetJob())
		}
	}
	for token, m := range f.held {
		resumed := slices.Contains(resume, token)
		switch {
		case m == late:
			if !resumed {
				f.Fatalf("%s was not resumed, although its slot is open", m.GetJob())
			}
			f.finish(m)
			f.late++
			f.lost++
		case m == sent: // The result may or may not have arrived, so send it again.
			f.w.sendResult(f.w.result(m, []byte("x")), []byte("x"))
			f.w.outcome(token)
			factOf[*eventv1.ResultReturned](f.T, f.rig.host, actors.SlotAddress(m.GetJob(), 0), nil)
			delete(f.held, token)
			f.returned++
		case m == forgotten && f.acked[token]:
			factOf[*eventv1.AssignmentStripped](f.T, f.rig.host, actors.SlotAddress(m.GetJob(), 0), nil)
			delete(f.held, token)
			f.lost++
		case !resumed && m != forgotten:
			f.Fatalf("%s was not resumed: %v", m.GetJob(), resume)
		}
	}
}

// expire simulates the expiry of a task's deadline.
func (f *flakyWorker) expire(m *workerv1.TaskAssign) {
	f.Helper()
	cmd := &eventv1.Command{AtUs: time.Now().Add(time.Hour).UnixMicro(), Kind: &eventv1.Command_ExpireAck{ExpireAck: &eventv1.ExpireAck{Attempt: m.GetAttempt()}}}
	if f.acked[m.GetToken()] {
		cmd.Kind = &eventv1.Command_ExpireExecution{ExpireExecution: &eventv1.ExpireExecution{Attempt: m.GetAttempt()}}
	}
	slot := actors.SlotAddress(m.GetJob(), 0)
	if _, err := f.rig.host.Do(f.Context(), slot, cmd); err != nil {
		f.Fatal(err)
	}
	// The repeated command is refused. Its reply shows that the effects of the first one have been
	// carried out.
	if _, err := f.rig.host.Do(f.Context(), slot, cmd); err == nil {
		f.Fatal("the same deadline expired twice")
	}
}

// The agent's first reconnection attempt is immediate. The backoff in this test would delay a
// second one by an hour.
func TestAgentReconnectsImmediately(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	r := newRig(t, longDropGrace)
	server := httptest.NewUnstartedServer(r.mux)
	taken := make(chan net.Conn, 8)
	server.Config.ConnState = func(c net.Conn, state http.ConnState) {
		if state == http.StateHijacked {
			taken <- c
		}
	}
	server.Start()
	defer server.Close()
	hold := make(chan struct{})
	key, a, _ := startAgent(t, r, func(c *agent.Config) {
		c.Server, c.Runner, c.MinBackoff, c.MaxBackoff = server.URL, &reverseRunner{hold: hold}, time.Hour, time.Hour
	})
	r.host.waitReady(t, key)
	r.host.submit("job", r.spec(t, []byte("input")))
	r.host.dispatch(t, "job", 0, key)
	factOf[*eventv1.TaskAcked](t, r.host, actors.SlotAddress("job", 0), nil)
	time.Sleep(time.Second) // The agent reconnects without a pause only after a session that lasted a second.
	_ = (<-taken).Close()
	<-taken
	close(hold)
	factOf[*eventv1.ResultReturned](t, r.host, actors.SlotAddress("job", 0), nil)
	eventually(t, "acknowledged", func() bool { return a.Stats().Recorded == 1 })
	if n := countFacts[*eventv1.AssignmentStripped](r.host); n != 0 {
		t.Errorf("%d tasks were stripped, want 0", n)
	}
}
