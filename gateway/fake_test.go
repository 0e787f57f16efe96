package gateway_test

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/assignment"
	"github.com/shardy-network/orchestrator/actors/catalog"
	"github.com/shardy-network/orchestrator/actors/dispatch"
	"github.com/shardy-network/orchestrator/actors/module"
	"github.com/shardy-network/orchestrator/actors/worker"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/gateway"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// fakeHost runs the real worker and assignment entities one command at a time, without a log. The
// test acts as the dispatcher by calling dispatch.
type fakeHost struct {
	upgrading atomic.Bool // commands are restricted to the previous rules

	gw    *gateway.Gateway
	other *gateway.Gateway // the second gateway of a pair

	mu        sync.Mutex
	entities  map[actors.Address]actors.Entity
	facts     []recorded
	observers []func(actors.Address, []events.Fact)
	specs     map[string]*eventv1.JobSpec
	policies  map[string]*eventv1.JobPolicy
	ready     map[string]dispatch.Worker
	draining  map[string]bool
	links     []linkReport
	gone      map[string]int // number of WorkerGone calls by key
	changed   chan struct{}  // closed and replaced on every change

	// These are set before the first dispatch. The timeouts default to testTimeout.
	ackTimeout, executionTimeout time.Duration
	enforceDeadlines             atomic.Bool

	unavailable atomic.Bool // makes commands fail as if the log were unavailable
	requests    chan func()
	idle        sync.WaitGroup
}

type recorded struct {
	to   actors.Address
	fact events.Fact
}

func newFakeHost(t *testing.T) *fakeHost {
	h := &fakeHost{
		entities: map[actors.Address]actors.Entity{}, specs: map[string]*eventv1.JobSpec{}, policies: map[string]*eventv1.JobPolicy{},
		ready: map[string]dispatch.Worker{}, draining: map[string]bool{}, gone: map[string]int{}, changed: make(chan struct{}), requests: make(chan func(), 1<<14),
		ackTimeout: testTimeout, executionTimeout: testTimeout,
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		for f := range h.requests {
			f()
			h.idle.Done()
		}
	}()
	t.Cleanup(func() {
		h.idle.Wait()
		close(h.requests)
		<-done
	})
	return h
}

func (h *fakeHost) entity(to actors.Address) actors.Entity {
	e := h.entities[to]
	if e == nil {
		switch to.Room {
		case actors.WorkerType:
			e = worker.EntityType.Open(to.ID)
		case actors.AssignmentType:
			e = assignment.EntityType.Open(to.ID)
		case actors.ModuleType:
			e = module.EntityType.Open(to.ID)
		default:
			panic("unknown entity type: " + to.Room)
		}
		h.entities[to] = e
	}
	return e
}

func (h *fakeHost) Do(_ context.Context, to actors.Address, cmd *eventv1.Command) (any, error) {
	if h.unavailable.Load() {
		return nil, events.ErrUnavailable
	}
	if h.upgrading.Load() {
		if err := catalog.Downgrade(cmd, actors.Rules-1); err != nil {
			return nil, err
		}
	}
	if cmd.AtUs == 0 {
		cmd.AtUs = time.Now().UnixMicro()
	}
	h.mu.Lock()
	e := h.entity(to)
	d, err := e.Decide(actors.Rules, cmd)
	if _, late := errors.AsType[*assignment.LateError](err); late { // These jobs have no other slots.
		cmd.GetReturnResult().Late = true
		d, err = e.Decide(actors.Rules, cmd)
	}
	if err != nil {
		h.mu.Unlock()
		return nil, err
	}
	for _, f := range d.Facts {
		if err := e.Evolve(f); err != nil {
			h.mu.Unlock()
			return nil, err
		}
		h.facts = append(h.facts, recorded{to, f})
	}
	effects := append(d.Effects, e.React(d.Facts)...)
	if len(d.Facts) == 0 {
		effects = d.Effects
	}
	observers := h.observers
	h.notifyChange()
	h.mu.Unlock()
	for _, o := range observers {
		o(to, d.Facts)
	}
	for _, x := range effects {
		h.effect(to, x)
	}
	return d.Reply, nil
}

// announce applies an event and notifies the observers, without a command.
func (h *fakeHost) announce(to actors.Address, f events.Fact) {
	h.mu.Lock()
	err := h.entity(to).Evolve(f)
	observers := h.observers
	h.mu.Unlock()
	if err != nil {
		panic(err)
	}
	for _, o := range observers {
		o(to, []events.Fact{f})
	}
}

// notifyChange wakes the callers of eventually. The caller holds mu.
func (h *fakeHost) notifyChange() {
	close(h.changed)
	h.changed = make(chan struct{})
}

func (h *fakeHost) effect(to actors.Address, x actors.Effect) {
	switch x := x.(type) {
	case actors.Arm:
		if h.enforceDeadlines.Load() { // The slot ignores a timer that has been replaced.
			time.AfterFunc(time.Until(time.UnixMicro(x.AtUs)), func() { _, _ = h.Do(context.Background(), to, x.Command) })
		}
	case actors.Deliver:
		h.mu.Lock()
		x.Task.Spec, x.Task.Policy = h.specs[x.Task.Job], h.policies[x.Task.Job]
		x.Task.SubmittedUs = submittedUs
		h.mu.Unlock()
		h.gatewayOf(x.Task.Worker).Deliver(x.Task, x.Restored)
	case actors.Recall:
		h.gatewayOf(x.Worker).Recall(x.Worker, x.Token, x.Reason)
	}
}

// gatewayOf returns the gateway to which the worker is connected, or else the first gateway.
func (h *fakeHost) gatewayOf(worker []byte) *gateway.Gateway {
	if h.other != nil {
		if _, _, connected := h.other.Live(worker); connected {
			return h.other
		}
	}
	return h.gw
}

func (h *fakeHost) Tell(to actors.Address, cmd *eventv1.Command, done func(any, error)) {
	h.idle.Add(1)
	h.requests <- func() {
		reply, err := h.Do(context.Background(), to, cmd)
		if done != nil {
			done(reply, err)
		}
	}
}

func (h *fakeHost) Observe(fn func(actors.Address, []events.Fact)) func() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.observers = append(h.observers, fn)
	return func() {}
}

func (h *fakeHost) WorkerReady(w dispatch.Worker) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.ready[string(w.Key)] = w
	h.notifyChange()
}

func (h *fakeHost) WorkerCredits(key []byte, n uint32) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if w, ok := h.ready[string(key)]; ok {
		w.Credits = n
		h.ready[string(key)] = w
	}
	h.notifyChange()
}

// A linkReport holds the arguments of a call to WorkerTransferred.
type linkReport struct {
	rate   uint64
	moving bool
}

func (h *fakeHost) WorkerTransferred(_ []byte, rate uint64, moving bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.links = append(h.links, linkReport{rate, moving})
}

func (h *fakeHost) WorkerDrain(key []byte, on bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.draining[string(key)] = on
	h.notifyChange()
}

func (h *fakeHost) WorkerGone(key []byte) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.ready, string(key))
	h.gone[string(key)]++
	h.notifyChange()
}

// eventually waits until ok returns true. It calls ok with mu held.
func (h *fakeHost) eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	limit := time.After(testTimeout)
	for {
		h.mu.Lock()
		holds, changed := ok(), h.changed
		h.mu.Unlock()
		if holds {
			return
		}
		select {
		case <-changed:
		case <-limit:
			h.mu.Lock()
			defer h.mu.Unlock()
			for _, f := range h.facts {
				t.Logf("%s: %T %v", f.to, f.fact, f.fact)
			}
			t.Fatalf("%s: timed out after %s", what, testTimeout)
		}
	}
}

func (h *fakeHost) waitReady(t *testing.T, key []byte) dispatch.Worker {
	t.Helper()
	h.eventually(t, "worker ready", func() bool { return h.ready[string(key)].Credits > 0 })
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.ready[string(key)]
}

// factOf waits until the entity has a fact of type F that satisfies pass, which may be nil.
func factOf[F events.Fact](t *testing.T, h *fakeHost, to actors.Address, pass func(F) bool) (found F) {
	t.Helper()
	h.eventually(t, fmt.Sprintf("%T of %s", found, to), func() bool {
		for _, r := range h.facts {
			if f, ok := r.fact.(F); ok && r.to == to && (pass == nil || pass(f)) {
				found = f
				return true
			}
		}
		return false
	})
	return found
}

// countFacts returns the number of facts of type F over all entities.
func countFacts[F events.Fact](h *fakeHost) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	n := 0
	for _, r := range h.facts {
		if _, ok := r.fact.(F); ok {
			n++
		}
	}
	return n
}

// submit creates a job whose slots can be dispatched.
func (h *fakeHost) submit(job string, spec *eventv1.JobSpec) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.specs[job] = spec
	h.policies[job] = &eventv1.JobPolicy{RequireAttestation: true}
}

func (h *fakeHost) dispatch(t *testing.T, job string, slot uint32, key []byte) {
	t.Helper()
	h.assign(t, job, slot, key, h.ackTimeout)
}

// assign is like dispatch, with the given acknowledgement timeout.
func (h *fakeHost) assign(t *testing.T, job string, slot uint32, key []byte, ack time.Duration) {
	t.Helper()
	seed := make([]byte, 16)
	_, _ = rand.Read(seed)
	_, err := h.Do(t.Context(), actors.SlotAddress(job, slot), &eventv1.Command{Kind: &eventv1.Command_DispatchSlot{
		DispatchSlot: &eventv1.DispatchSlot{
			Worker: key, AckTimeoutMs: uint32(ack.Milliseconds()), ExecutionTimeoutMs: uint32(h.executionTimeout.Milliseconds()), MaxAttempts: 5, Seed: seed, Candidates: [][]byte{key[:8]},
		},
	}})
	if err != nil {
		t.Fatalf("dispatch: %v", err)
	}
}

// fakeBlobs keeps blobs in memory and serves them over HTTP like the orchestrator.
type fakeBlobs struct {
	mu           sync.Mutex
	m            map[[32]byte][]byte
	unavailable  atomic.Bool
	failingReads atomic.Int32 // number of upcoming reads that fail
}

func (b *fakeBlobs) Put(_ context.Context, data []byte) (*eventv1.BlobRef, error) {
	if b.unavailable.Load() {
		return nil, events.ErrUnavailable
	}
	sum := sha256.Sum256(data)
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.m == nil {
		b.m = map[[32]byte][]byte{}
	}
	b.m[sum] = append([]byte(nil), data...)
	return &eventv1.BlobRef{Sha256: sum[:], Size: uint64(len(data))}, nil
}

func (b *fakeBlobs) Get(_ context.Context, sum [32]byte) ([]byte, error) {
	if b.failingReads.Add(-1) >= 0 {
		return nil, events.ErrUnavailable
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	data, ok := b.m[sum]
	if !ok {
		return nil, events.ErrNotFound
	}
	return data, nil
}

func (b *fakeBlobs) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	sum, err := hex.DecodeString(r.PathValue("sum"))
	if err != nil || len(sum) != 32 {
		http.Error(w, "malformed", http.StatusBadRequest)
		return
	}
	data, err := b.Get(r.Context(), [32]byte(sum))
	if err != nil {
		http.Error(w, "not found", http.StatusNotFound)
		return
	}
	_, _ = w.Write(data)
}

// fakeChallenges generates challenges whose correct output is the reversed input.
type fakeChallenges struct {
	module [32]byte
	n      atomic.Uint64
	fail   atomic.Bool
}

func (c *fakeChallenges) Take(_ context.Context, kind eventv1.ChallengeKind, size uint64) (gateway.Challenge, error) {
	if c.fail.Load() {
		return gateway.Challenge{}, errors.New("no sandbox")
	}
	nonce := binary.BigEndian.AppendUint64([]byte("nonce---"), c.n.Add(1))
	made := gateway.Challenge{
		Nonce: nonce, Module: c.module, Input: nonce, Digest: sha256.Sum256(reversed(nonce)), FuelLimit: 1000, Fuel: 100, Work: size,
	}
	if kind == eventv1.ChallengeKind_CHALLENGE_KIND_GPU {
		made.Holds = func(output []byte) bool { return bytes.Equal(output, reversed(nonce)) }
	}
	return made, nil
}

func reversed(b []byte) []byte {
	r := make([]byte, len(b))
	for i := range b {
		r[len(b)-1-i] = b[i]
	}
	return r
}

// rig is a real gateway with fake dependencies.
type rig struct {
	host       *fakeHost
	blobs      *fakeBlobs
	challenges *fakeChallenges
	gw         *gateway.Gateway
	cfg        gateway.Config
	deps       gateway.Deps
	url        string
	dialer     func(ctx context.Context, network, address string) (net.Conn, error) // nil for TCP
	mux        *http.ServeMux
	module     []byte
	key        ed25519.PrivateKey
	peer       *atomic.Pointer[gateway.Gateway] // the other gateway of a pair; holds nil to simulate its death
}

// newRig returns a rig that listens on a loopback socket. If edit is not nil, it may change the configuration.
func newRig(t *testing.T, edit func(*gateway.Config, *gateway.Deps)) *rig {
	t.Helper()
	return startRig(t, nil, edit)
}

// newPipeRig is like newRig, but uses in-memory connections, so that it works with synctest's fake clock.
// Agents connect to it through a link.
func newPipeRig(t *testing.T, edit func(*gateway.Config, *gateway.Deps)) *rig {
	t.Helper()
	return startRig(t, &pipeListener{conns: make(chan net.Conn), done: make(chan struct{})}, edit)
}

func startRig(t *testing.T, pipes *pipeListener, edit func(*gateway.Config, *gateway.Deps)) *rig {
	t.Helper()
	r := &rig{host: newFakeHost(t), blobs: &fakeBlobs{}, module: []byte("a module")}
	ref, _ := r.blobs.Put(t.Context(), r.module)
	r.challenges = &fakeChallenges{module: [32]byte(ref.Sha256)}
	_, r.key, _ = ed25519.GenerateKey(nil)
	// A shorter linger could lose final messages on a busy machine.
	cfg := gateway.Config{Node: "test", Key: r.key, GroupKey: []byte("0123456789abcdef"), CloseLinger: testTimeout}
	deps := gateway.Deps{
		Orchestrator: r.host, Blobs: r.blobs, Challenges: r.challenges, Log: slog.New(slog.NewTextHandler(io.Discard, nil)),
		Events: r.host,
		Admission: func() *eventv1.AdmissionPolicy {
			return &eventv1.AdmissionPolicy{Tiers: []*eventv1.TierFloor{
				{Tier: 1, Mflops: 250, MemoryBytes: 64 << 20}, {Tier: 2, Mflops: 2000, MemoryBytes: 256 << 20}, {Tier: 3, Mflops: 40_000, MemoryBytes: 2 << 30},
			}, ProofTtlS: 3600, MaxChunkBytes: 16 << 20}
		},
	}
	if edit != nil {
		edit(&cfg, &deps)
	}
	var err error
	if r.gw, err = gateway.New(cfg, deps); err != nil {
		t.Fatal(err)
	}
	r.host.gw, r.cfg, r.deps = r.gw, cfg, deps
	r.mux = http.NewServeMux()
	r.mux.Handle("/ws/worker", r.gw)
	r.mux.Handle("/blob/{sum}", r.blobs)
	var server *httptest.Server
	if pipes == nil {
		server = httptest.NewServer(r.mux)
	} else {
		server = &httptest.Server{Listener: pipes, Config: &http.Server{Handler: r.mux}}
		server.Start()
		r.dialer = func(context.Context, string, string) (net.Conn, error) { return pipes.dial(), nil }
	}
	r.url = server.URL
	t.Cleanup(func() {
		_ = r.gw.Close()
		server.Close()
	})
	return r
}

// swapHandler serves a gateway that can be replaced. It responds with 503 while there is none.
type swapHandler struct {
	now atomic.Pointer[gateway.Gateway]
}

func (s *swapHandler) set(d *gateway.Gateway) { s.now.Store(d) }

func (s *swapHandler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if d := s.now.Load(); d != nil {
		d.ServeHTTP(w, r)
		return
	}
	http.Error(w, "unavailable", http.StatusServiceUnavailable)
}

// spec stores input and returns the specification of a job over it.
func (r *rig) spec(t *testing.T, input []byte) *eventv1.JobSpec {
	t.Helper()
	ref, err := r.blobs.Put(t.Context(), input)
	if err != nil {
		t.Fatal(err)
	}
	sum := sha256.Sum256(r.module)
	return &eventv1.JobSpec{Module: sum[:], Input: ref, FuelLimit: 1000, Kind: eventv1.JobKind_JOB_KIND_STANDARD}
}
