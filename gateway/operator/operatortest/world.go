// Package operatortest runs the operator API on a real host with an in-memory log and fake workers
// that respond immediately.
//
// It is only for tests: nothing is durable, and every list query reads the whole log.
//
// A test can also write the facts of a pipeline itself, to decide exactly when an output is corrected (scripted.go).
//
// This package is not offered to other programs, and may change in any release.
package operatortest

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/dispatch"
	"github.com/shardy-network/orchestrator/actors/host"
	"github.com/shardy-network/orchestrator/actors/host/deleter"
	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/actors/rooms"
	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/events/blobs"
	"github.com/shardy-network/orchestrator/events/memlog"
	"github.com/shardy-network/orchestrator/gateway/operator"
	"github.com/shardy-network/orchestrator/gateway/operator/internal/ownership"
	"github.com/shardy-network/orchestrator/projections/holdings"
	"github.com/shardy-network/orchestrator/projections/tenants"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// Answer defines how the fake workers respond to a task.
type Answer func(w *World, t actors.Task)

// World is a complete orchestrator whose workers are simulated in the process.
type World struct {
	Log    *memlog.Log
	Host   *host.Host
	Blobs  *blobs.Store
	API    *operator.API
	Quotas *tenants.Quotas
	URL    string

	Deleter *deleter.Deleter

	reuses atomic.Bool
	policy atomic.Pointer[eventv1.Policy] // that of the host, which does not follow the API

	mu     sync.Mutex
	answer Answer
	tasks  []actors.Task // tasks kept by Hold
}

// Start runs a World until the test ends. Its workers echo their input until Do changes that.
func Start(t testing.TB, cfg operator.Config) *World {
	t.Helper()
	return StartWith(t, cfg, func(*operator.Deps) {})
}

// StartWith is like Start, but lets the test modify the API's dependencies.
func StartWith(t testing.TB, cfg operator.Config, more func(*operator.Deps)) *World {
	t.Helper()
	return start(t, cfg, more, nil)
}

// StartWithReferee is like Start for a world whose pipelines have their samples checked.
func StartWithReferee(t testing.TB, cfg operator.Config, referee host.Referee) *World {
	t.Helper()
	return start(t, cfg, func(*operator.Deps) {}, referee)
}

func start(t testing.TB, cfg operator.Config, more func(*operator.Deps), referee host.Referee) *World {
	t.Helper()
	w := &World{Log: memlog.New(), answer: Echo}
	w.policy.Store(policy.Default())
	var err error
	if w.Blobs, err = blobs.Open(t.Context(), "mem://", blobs.Options{Log: w.Log}); err != nil {
		t.Fatal(err)
	}
	runQuotas := w.openQuotas(t)
	gate, err := deleter.OpenGate(t.Context(), w.Log, w.Blobs, func([][32]byte) {})
	if err != nil {
		t.Fatal(err)
	}
	w.Host, err = host.New(host.Config{
		Gate: gate, AdmitChunks: w.Quotas.AdmitChunks, Referee: referee, Policy: w.policy.Load,
		Log: w.Log, Rooms: rooms.Of, Courier: w, Blobs: hostBlobs{w.Blobs}, Node: "test", Shards: 4, FindVerdicts: w.findVerdicts,
		Logger: slog.New(slog.DiscardHandler), FlushEvery: time.Millisecond, CountEvery: time.Millisecond,
	})
	if err != nil {
		t.Fatal(err)
	}
	if cfg.ReadTimeout == 0 {
		cfg.ReadTimeout = 5 * time.Minute // generous, for a heavily loaded machine
	}
	if cfg.WriteTimeout == 0 {
		cfg.WriteTimeout = 5 * time.Minute
	}
	if cfg.Listen == "" {
		cfg.Listen = "127.0.0.1:0"
	}
	deps := operator.Deps{
		Orchestrator: w.Host, Log: w.Log, Blobs: w.Blobs, Catalogue: Catalogue{w.Log}, Trial: fakeTrial{},
		Tenants: w.Quotas.Settings, Quotas: w.Quotas,
		Status: func(context.Context) (*operatorv1.GetStatusResponse, error) {
			return &operatorv1.GetStatusResponse{Version: "test", Node: "test"}, nil
		},
	}
	w.Deleter = deleter.New(deleter.Config{
		Host: w.Host, Gate: gate, Holdings: holdings.New(w.Log, w.Blobs), Node: "test", Logger: slog.New(slog.DiscardHandler),
		Retention: func() time.Duration { return 0 }, TenantPeriods: func() []time.Duration { return nil },
	})
	deps.Deleter = w.Deleter
	more(&deps)
	w.API, err = operator.New(t.Context(), cfg, deps)
	if err != nil {
		t.Fatal(err)
	}
	w.Host.Start(t.Context(), host.Open{})
	var deleting sync.WaitGroup
	deleting.Go(func() { w.Deleter.Follow(t.Context()) })
	deleting.Go(func() { w.Deleter.Execute(t.Context()) })
	stopQuotas := runQuotas()
	for i := range 4 {
		w.Host.WorkerReady(dispatch.Worker{
			Key: Key(i), Tier: 3, MemoryBytes: 1 << 40, ChunkBytes: 1 << 30, MFlops: 1e6, FuelPerMs: 1e6, Credits: 64,
		})
	}
	server := httptest.NewUnstartedServer(nil)
	server.Config = operator.NewServer(w.API)
	server.Start()
	w.URL = server.URL
	t.Cleanup(func() {
		deleting.Wait()
		w.API.Close()
		server.Close()
		stopQuotas()
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
		defer cancel()
		if err := errors.Join(w.Host.Close(ctx), w.Blobs.Close(), w.Log.Close()); err != nil {
			t.Error(err)
		}
	})
	return w
}

// LimitStageInputs sets the max_input_bytes that the host applies to the stages after the first.
func (w *World) LimitStageInputs(bytes uint64) {
	p := policy.Default()
	p.MaxInputBytes = bytes
	w.policy.Store(p)
}

// Key returns the key of fake worker i.
func Key(i int) []byte { return bytes.Repeat([]byte{byte(i + 1)}, 32) }

// Do sets how the workers respond to later tasks.
func (w *World) Do(a Answer) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.answer = a
}

// Deliver receives a task from the host and passes it to the current Answer.
func (w *World) Deliver(t actors.Task, _ bool) {
	w.mu.Lock()
	answer := w.answer
	w.mu.Unlock()
	answer(w, t)
}

// Recall receives a task's cancellation from the host and ignores it.
func (w *World) Recall([]byte, uint64, string) {}

// Echo is an Answer that returns the task's input as its output.
func Echo(w *World, t actors.Task) {
	w.Return(t, eventv1.ResultStatus_RESULT_STATUS_OK, t.Spec.Input)
}

// Trap is an Answer that reports that the module trapped.
func Trap(w *World, t actors.Task) {
	w.Return(t, eventv1.ResultStatus_RESULT_STATUS_TRAP, nil)
}

// Hold is an Answer that keeps tasks pending until Release is called.
func Hold(w *World, t actors.Task) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.tasks = append(w.tasks, t)
}

// Release applies a to the held tasks and to all later tasks.
func (w *World) Release(a Answer) {
	w.mu.Lock()
	held := w.tasks
	w.tasks, w.answer = nil, a
	w.mu.Unlock()
	for _, t := range held {
		a(w, t)
	}
}

// Step applies a to the tasks that are held now. Later tasks are still held.
func (w *World) Step(a Answer) {
	w.mu.Lock()
	held := w.tasks
	w.tasks = nil
	w.mu.Unlock()
	for _, t := range held {
		a(w, t)
	}
}

// Return acknowledges a task and returns a result for it.
func (w *World) Return(t actors.Task, status eventv1.ResultStatus, output *eventv1.BlobRef) {
	w.Host.Tell(actors.SlotAddress(t.Job, t.Slot), &eventv1.Command{Kind: &eventv1.Command_AckTask{
		AckTask: &eventv1.AckTask{Token: t.Token},
	}}, nil)
	w.Host.Tell(actors.SlotAddress(t.Job, t.Slot), &eventv1.Command{Kind: &eventv1.Command_ReturnResult{
		ReturnResult: &eventv1.ReturnResult{
			Token: t.Token, Status: status, Fuel: 4, Output: output, Attestation: bytes.Repeat([]byte{1}, 64),
		},
	}}, nil)
}

// Module admits the echo module for every tenant, as an operator would, and returns its name.
func (w *World) Module(t testing.TB) []byte {
	t.Helper()
	rewritten, err := wasm.Rewrite(EchoModule, wasm.Options{})
	if err != nil {
		t.Fatal(err)
	}
	name, original := sha256.Sum256(rewritten), sha256.Sum256(EchoModule)
	to := actors.Address{Room: actors.ModuleType, ID: hex.EncodeToString(original[:])}
	_, err = w.Host.Do(t.Context(), to, &eventv1.Command{Kind: &eventv1.Command_AdmitModule{AdmitModule: &eventv1.AdmitModule{
		Original: original[:], Name: name[:], Rewriter: wasm.RewriterVersion, Class: eventv1.ModuleClass_MODULE_CLASS_INTEGER,
		MemoryBytes: 1 << 16, Size: uint64(len(rewritten)),
	}}})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := w.Blobs.Put(t.Context(), rewritten); err != nil {
		t.Fatal(err)
	}
	_, err = w.Host.Do(t.Context(), actors.Address{Room: actors.ContentType, ID: hex.EncodeToString(name[:])}, &eventv1.Command{
		Kind: &eventv1.Command_ClaimContent{ClaimContent: &eventv1.ClaimContent{Owner: ownership.Everyone}},
	})
	if err != nil {
		t.Fatal(err)
	}
	return name[:]
}

// Register records a worker's connection in the log.
func (w *World) Register(t testing.TB, key []byte) {
	t.Helper()
	_, err := w.Host.Do(t.Context(), actors.WorkerAddress(key), &eventv1.Command{Kind: &eventv1.Command_ConnectWorker{
		ConnectWorker: &eventv1.ConnectWorker{Key: key, Session: make([]byte, 16), Group: "g", Node: "test"},
	}})
	if err != nil {
		t.Fatal(err)
	}
}

// fakeTrial accepts every module, unless the canary input is "diverge".
type fakeTrial struct{}

func (fakeTrial) Trial(_ context.Context, _, _, canary []byte) (operator.TrialResult, error) {
	if bytes.Equal(canary, []byte("diverge")) {
		return operator.TrialResult{}, &operator.ModuleRefusal{Code: "diverged", Detail: "compiler and interpreter differ"}
	}
	return operator.TrialResult{Fuel: 42}, nil
}

// hostBlobs adapts a blob store to the host's interface.
type hostBlobs struct{ *blobs.Store }

func (c hostBlobs) Get(ctx context.Context, sum [32]byte) ([]byte, error) {
	return c.Store.Get(ctx, sum, 64<<20)
}

func (c hostBlobs) Put(ctx context.Context, data []byte) (*eventv1.BlobRef, error) {
	ref, err := c.Store.Put(ctx, data)
	return &eventv1.BlobRef{Sha256: ref.Sum[:], Size: ref.Size}, err
}

// Client returns an HTTP client that sends a bearer token, or none if token is empty.
func Client(token string) *http.Client {
	return &http.Client{Transport: bearer{token, http.DefaultTransport}}
}

// HTTP2Client is like Client, but uses HTTP/2, which bidirectional streams require.
func HTTP2Client(t testing.TB, token string) *http.Client {
	next := &http.Transport{Protocols: new(http.Protocols)}
	next.Protocols.SetUnencryptedHTTP2(true)
	t.Cleanup(next.CloseIdleConnections)
	return &http.Client{Transport: bearer{token, next}}
}

type bearer struct {
	token string
	next  http.RoundTripper
}

func (b bearer) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	if b.token != "" {
		r.Header.Set("Authorization", "Bearer "+b.token)
	}
	return b.next.RoundTrip(r)
}
