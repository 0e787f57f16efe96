package gateway_test

import (
	"context"
	"crypto/ed25519"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// newGatewayPair returns the gateways of two members that share one log.
func newGatewayPair(t *testing.T, edit func(*gateway.Config, *gateway.Deps)) (a, b *rig) {
	t.Helper()
	var first, second atomic.Pointer[gateway.Gateway]
	urls := make(chan string, 1)
	ask := func(other *atomic.Pointer[gateway.Gateway]) func(context.Context, []byte, []byte, []uint64) []actors.Task {
		return func(_ context.Context, worker, session []byte, held []uint64) []actors.Task {
			if d := other.Load(); d != nil {
				return d.Yield(worker, session, held)
			}
			return nil
		}
	}
	a = newRig(t, func(c *gateway.Config, d *gateway.Deps) {
		longDropGrace(c, d)
		if edit != nil {
			edit(c, d)
		}
		d.Elsewhere = ask(&second)
		d.Doors = func() []string {
			url := <-urls
			urls <- url
			return []string{"http://not.a.gateway", url}
		}
	})
	first.Store(a.gw)
	cfg, deps := a.cfg, a.deps
	deps.Elsewhere, deps.Doors = ask(&first), nil
	gw, err := gateway.New(cfg, deps)
	if err != nil {
		t.Fatal(err)
	}
	second.Store(gw)
	other := *a
	b = &other
	b.gw, b.deps = gw, deps
	a.peer, b.peer = &second, &first
	a.host.other = gw
	b.mux = http.NewServeMux()
	b.mux.Handle("/ws/worker", gw)
	b.mux.Handle("/blob/{sum}", b.blobs)
	server := httptest.NewServer(b.mux)
	b.url = server.URL
	urls <- b.wsURL()
	t.Cleanup(func() {
		_ = gw.Close()
		server.Close()
	})
	return a, b
}

// wsURL returns the gateway's address as other members advertise it.
func (r *rig) wsURL() string { return "ws" + strings.TrimPrefix(r.url, "http") + "/ws/worker" }

func (r *rig) expectStripCount(t *testing.T, want int) {
	t.Helper()
	r.host.idle.Wait()
	if n := countFacts[*eventv1.AssignmentStripped](r.host); n != want {
		t.Errorf("%d tasks were stripped, want %d", n, want)
	}
}

// expectDelivered checks the total number of tasks that the gateways have sent. It polls, because a
// worker may receive a task before the gateway has counted it.
func expectDelivered(t *testing.T, want uint64, rigs ...*rig) {
	t.Helper()
	n := uint64(0)
	eventually(t, fmt.Sprintf("%d tasks are sent", want), func() bool {
		n = 0
		for _, r := range rigs {
			n += r.gw.Stats().Delivered
		}
		return n >= want
	})
	if n != want {
		t.Errorf("%d tasks sent, want %d", n, want)
	}
}

// A worker that moves to another member continues with its tasks, whether or not its connection
// broke first.
func TestWorkerMovesToAnotherMember(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	for name, broken := range map[string]bool{"connected": false, "broken": true} {
		t.Run(name, func(t *testing.T) {
			a, b := newGatewayPair(t, nil)
			old, _ := a.join(t, nil)
			kept, _ := old.assign("kept", a.spec(t, []byte("a")))
			old.ack(kept)
			lost, _ := old.assign("lost", a.spec(t, []byte("b")))
			old.ack(lost)
			late, _ := old.assign("late", a.spec(t, []byte("c")))
			if broken {
				_ = old.conn.Close()
				eventually(t, "disconnected", func() bool { return a.gw.Stats().Waiting == 3 })
			}
			w, resume := b.join(t, old.key, kept.GetToken())
			if !slices.Equal(resume, []uint64{kept.GetToken()}) {
				t.Fatalf("resumed %v, want %d", resume, kept.GetToken())
			}
			if !broken {
				old.expectClose(workerv1.ErrorCode_ERROR_CODE_REPLACED)
			}
			if again, _ := w.await("the unacknowledged task", isAssign); again.GetTaskAssign().GetToken() != late.GetToken() {
				t.Fatalf("sent again: %v", again)
			}
			w.expectRecorded(kept)
			w.expectRecorded(late)
			a.expectStripped(t, "lost", eventv1.StripReason_STRIP_REASON_SOCKET_DROPPED)
			a.expectStripCount(t, 1)
			if s := a.gw.Stats(); s.Sessions != 0 || s.Waiting != 0 {
				t.Errorf("the first gateway still has state: %+v", s)
			}
			expectDelivered(t, 1, b)
		})
	}
}

// A result that is being recorded when its worker moves still reaches the log, and the new gateway
// replies to the worker.
func TestPendingResultSurvivesMove(t *testing.T) {
	t.Parallel()
	a, b := newGatewayPair(t, nil)
	old, _ := a.join(t, nil)
	m, _ := old.assign("job", a.spec(t, []byte("a")))
	a.blobs.unavailable.Store(true)
	old.sendResult(old.result(m, []byte("x")), []byte("x"))
	eventually(t, "settling", func() bool { _, held, _ := a.gw.Live(old.public()); return held == 0 })
	w, resume := b.join(t, old.key, m.GetToken())
	if !slices.Equal(resume, []uint64{m.GetToken()}) {
		t.Fatalf("resumed %v", resume)
	}
	a.blobs.unavailable.Store(false)
	w.sendResult(w.result(m, []byte("x")), []byte("x"))
	if o := w.outcome(m.GetToken()).GetOutcome(); o != workerv1.TaskOutcome_TASK_OUTCOME_RECORDED && o != workerv1.TaskOutcome_TASK_OUTCOME_DUPLICATE {
		t.Fatalf("outcome %s", o)
	}
	a.expectStripCount(t, 0)
	if n := countFacts[*eventv1.ResultReturned](a.host); n != 1 {
		t.Errorf("%d results were recorded, want 1", n)
	}
}

func TestYieldIgnoresCurrentSession(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	w := r.dial(t, nil)
	w.hello()
	w.sendMessage(&workerv1.FromWorker{Kind: &workerv1.FromWorker_Proof{Proof: w.proof()}})
	m, _ := w.await("welcome", func(m *workerv1.FromOrchestrator) bool { return m.GetWelcome() != nil })
	if left := r.gw.Yield(w.public(), m.GetWelcome().GetSession(), nil); left != nil || r.gw.Stats().Sessions != 1 {
		t.Fatalf("Yield of the current session returned %v; stats %+v", left, r.gw.Stats())
	}
	if left := r.gw.Yield([]byte("short"), nil, nil); left != nil {
		t.Fatalf("Yield with a malformed key returned %v", left)
	}
	r.gw.Yield(w.public(), []byte("another one"), nil)
	w.expectClose(workerv1.ErrorCode_ERROR_CODE_REPLACED)
}

// Restore sends a task only if the worker does not hold it.
func TestRestore(t *testing.T) {
	t.Parallel()
	r := newRig(t, longDropGrace)
	w, _ := r.join(t, nil)
	spec := r.spec(t, []byte("a"))
	running, _ := w.assign("running", spec)
	if !r.gw.Restore(restoredTask(r, "running", w.public(), spec, running.GetToken())) {
		t.Fatal("Restore = false for a task in flight")
	}
	fresh := r.host.seedSlot(t, "fresh", spec, w.public())
	for range 2 {
		if !r.gw.Restore(restoredTask(r, "fresh", w.public(), spec, fresh)) {
			t.Fatal("Restore = false for a connected worker")
		}
	}
	m, _ := w.await("task", isAssign)
	if m.GetTaskAssign().GetToken() != fresh {
		t.Fatalf("sent %v", m)
	}
	w.expectRecorded(running)
	w.expectRecorded(m.GetTaskAssign())
	expectDelivered(t, 2, r)

	stranger, _, _ := ed25519.GenerateKey(nil)
	if r.gw.Restore(restoredTask(r, "other", stranger, spec, 4711)) || r.gw.Restore(actors.Task{}) {
		t.Fatal("Restore = true for an unknown worker")
	}
	pending, _ := w.assign("away", spec)
	w.ack(pending)
	_ = w.conn.Close()
	eventually(t, "disconnected", func() bool { return r.gw.Stats().Waiting == 1 })
	if !r.gw.Restore(restoredTask(r, "away", w.public(), spec, pending.GetToken())) {
		t.Fatal("Restore = false for a task of a disconnected worker")
	}
	if r.gw.Restore(restoredTask(r, "other", w.public(), spec, 4711)) {
		t.Fatal("Restore = true for a task that the disconnected worker does not hold")
	}
	r.expectStripCount(t, 0)
}

// A slot's new owner may call Restore at any point during the handshake.
func TestRestoreDuringHandshake(t *testing.T) {
	t.Parallel()
	var r *rig
	var restored func() bool
	r = newRig(t, func(c *gateway.Config, d *gateway.Deps) {
		longDropGrace(c, d)
		d.Elsewhere = func(ctx context.Context, _, _ []byte, _ []uint64) []actors.Task {
			if _, ok := ctx.Deadline(); !ok {
				t.Error("Elsewhere was called without a deadline")
			}
			if restored != nil && !restored() {
				t.Error("Restore = false during the handshake")
			}
			return nil
		}
	})
	w, _ := r.join(t, nil)
	_ = w.conn.Close()
	spec := r.spec(t, []byte("a"))
	token := r.host.seedSlot(t, "job", spec, w.public())
	restored = func() bool { return r.gw.Restore(restoredTask(r, "job", w.public(), spec, token)) }
	again, resume := r.join(t, w.key, token)
	if !slices.Equal(resume, []uint64{token}) {
		t.Fatalf("resumed %v", resume)
	}
	again.expectRecorded(&workerv1.TaskAssign{Token: token, Job: "job", Module: spec.GetModule(), InputSha256: spec.GetInput().GetSha256()})
	if n := r.gw.Stats().Delivered; n != 0 {
		t.Errorf("%d tasks were sent, want 0", n)
	}
	r.expectStripCount(t, 0)
}

// A draining gateway advertises the other gateways, and waits until its workers have moved their
// tasks there.
func TestDrainAdvertisesOtherGateways(t *testing.T) {
	t.Parallel()
	a, b := newGatewayPair(t, func(c *gateway.Config, _ *gateway.Deps) { c.DropGrace = -1 })
	w, _ := a.join(t, nil)
	m, _ := w.assign("job", a.spec(t, []byte("a")))
	w.ack(m)
	drained := make(chan error, 1)
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	go func() { drained <- a.gw.Drain(ctx) }()
	drain, _ := w.await("drain", func(m *workerv1.FromOrchestrator) bool { return m.GetDrain() != nil })
	if got := drain.GetDrain().GetDoors(); !slices.Equal(got, []string{b.wsURL()}) {
		t.Fatalf("the advertised addresses are %v", got)
	}
	_ = w.conn.Close()
	eventually(t, "the task waits for its worker", func() bool { return a.gw.Stats().Waiting == 1 })
	select {
	case <-drained:
		t.Fatal("Drain returned while a task was moving to another gateway")
	case <-time.After(50 * time.Millisecond):
	}
	there, resume := b.join(t, w.key, m.GetToken())
	if !slices.Equal(resume, []uint64{m.GetToken()}) {
		t.Fatalf("resumed %v", resume)
	}
	if err := <-drained; err != nil {
		t.Fatal(err)
	}
	there.expectRecorded(m)
	a.expectStripCount(t, 0)
}

// TestRandomMovesBetweenGateways moves a worker between gateways at random points in the life of
// its tasks, while new slot owners call Restore. Each task must be sent exactly once, and none may
// be lost.
func TestRandomMovesBetweenGateways(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	for seed := range soaktest.Size[uint64](0, 3, 8) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 2))
			a, b := newGatewayPair(t, nil)
			rigs := []*rig{a, b}
			w, _ := a.join(t, nil)
			held := map[uint64]*workerv1.TaskAssign{}
			specs := map[uint64]*eventv1.JobSpec{}
			jobs := 0
			move := func() {
				var sent *workerv1.TaskAssign
				for _, m := range held {
					if rng.IntN(4) == 0 {
						w.sendResult(w.result(m, []byte("x")), []byte("x"))
						sent = m
						break
					}
				}
				if rng.IntN(2) == 0 {
					_ = w.conn.Close()
				}
				asked := make(chan struct{})
				go func() {
					defer close(asked)
					for token, m := range held {
						for _, r := range rigs {
							if m == sent { // Its result is in the log, or soon will be.
								continue
							}
							r.gw.Restore(restoredTask(r, m.GetJob(), w.public(), specs[token], token))
						}
					}
				}()
				next, resume := rigs[rng.IntN(2)].join(t, w.key, slices.Collect(maps.Keys(held))...)
				<-asked
				w = next
				for token, m := range held {
					if m != sent && !slices.Contains(resume, token) {
						t.Fatalf("%s was not resumed: %v", m.GetJob(), resume)
					}
				}
				if sent != nil { // The result may or may not have arrived, so send it again.
					w.sendResult(w.result(sent, []byte("x")), []byte("x"))
					factOf[*eventv1.ResultReturned](t, a.host, actors.SlotAddress(sent.GetJob(), 0), nil)
					delete(held, sent.GetToken())
				}
			}
			for range 25 {
				switch rng.IntN(3) {
				case 0:
					spec := a.spec(t, fmt.Append(nil, jobs))
					m, _ := w.assign(fmt.Sprint("job", jobs), spec)
					w.ack(m)
					jobs++
					held[m.GetToken()], specs[m.GetToken()] = m, spec
				case 1:
					for token, m := range held {
						w.expectRecorded(m)
						delete(held, token)
						break
					}
				case 2:
					move()
				}
			}
			for _, m := range held {
				w.expectRecorded(m)
			}
			a.expectStripCount(t, 0)
			if n := countFacts[*eventv1.ResultReturned](a.host); n != jobs {
				t.Errorf("%d results were recorded for %d jobs", n, jobs)
			}
			expectDelivered(t, uint64(jobs), a, b)
		})
	}
}

// A worker that moves closes its old connection while the other member asks for its tasks. The old
// member's dispatcher must forget the worker in either order, or that member could never borrow it.
func TestYieldRacesWithABrokenConnection(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newPipeRig(t, longDropGrace)
		for i := range soaktest.Size(20, 200, 2000) {
			w, _ := r.join(t, nil)
			m, _ := w.assign(fmt.Sprint("job ", i), r.spec(t, []byte("a")))
			synctest.Wait()
			_ = w.conn.Close()
			for range i % 200 { // Vary the moment at which the two meet.
				r.gw.Live(w.public())
			}
			r.gw.Yield(w.public(), []byte("another session"), []uint64{m.GetToken()})
			time.Sleep(time.Second) // This also keeps the handshakes below the gateway's rate limit.
			synctest.Wait()
			r.host.mu.Lock()
			_, known := r.host.ready[string(w.public())]
			r.host.mu.Unlock()
			if known {
				t.Fatalf("round %d: the dispatcher still knows the worker", i)
			}
		}
	})
}
