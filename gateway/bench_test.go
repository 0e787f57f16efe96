package gateway_test

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"runtime"
	"runtime/debug"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/dispatch"
	"github.com/shardy-network/orchestrator/actors/worker"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/cputime"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway"
	"github.com/shardy-network/orchestrator/gateway/agent"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// instantHost is a minimal Orchestrator that assigns the next task as soon as a result arrives. Its
// own cost is negligible, so benchmarks measure only the gateway and the agents.
type instantHost struct {
	gw       *gateway.Gateway
	spec     *eventv1.JobSpec
	policy   *eventv1.JobPolicy
	token    atomic.Uint64
	settled  atomic.Int64
	acked    atomic.Int64
	admitted atomic.Int64
	want     int64
	done     chan struct{}
	holders  sync.Map // worker key by token
	gate     chan struct{}
}

func (m *instantHost) Do(_ context.Context, _ actors.Address, cmd *eventv1.Command) (any, error) {
	switch cmd.Kind.(type) {
	case *eventv1.Command_ConnectWorker:
		return worker.ConnectReply{ProofValid: true}, nil
	case *eventv1.Command_AdmitWorker:
		return worker.AdmitReply{Tier: 2, Proven: &eventv1.Proven{Mflops: 3000, MemoryBytes: 1 << 28, FuelPerMs: 1}, ChunkBytes: 1 << 20}, nil
	}
	return nil, nil
}

func (m *instantHost) Tell(_ actors.Address, cmd *eventv1.Command, done func(any, error)) {
	switch k := cmd.Kind.(type) {
	case *eventv1.Command_ReturnResult:
		key, _ := m.holders.LoadAndDelete(k.ReturnResult.Token)
		done(nil, nil)
		if n := m.settled.Add(1); n == m.want {
			close(m.done)
		}
		m.assignNext(key.([]byte))
	case *eventv1.Command_AckTask:
		m.acked.Add(1)
		done(nil, nil)
	default:
		if done != nil {
			done(nil, nil)
		}
	}
}

func (m *instantHost) assignNext(key []byte) {
	n := m.token.Add(1)
	if int64(n) > m.want {
		return
	}
	m.holders.Store(n, key)
	m.gw.Deliver(actors.Task{
		Job: "01234567890123456789012345", Token: n, Attempt: 1, Worker: key, ExecutionTimeoutMs: 10_000, Spec: m.spec, Policy: m.policy,
	}, false)
}

func (m *instantHost) Observe(func(actors.Address, []events.Fact)) func() { return func() {} }
func (m *instantHost) WorkerReady(w dispatch.Worker) {
	m.admitted.Add(1)
	go func() {
		<-m.gate
		for range w.Credits {
			m.assignNext(w.Key)
		}
	}()
}
func (m *instantHost) WorkerCredits([]byte, uint32) {}
func (m *instantHost) WorkerDrain([]byte, bool)     {}
func (m *instantHost) WorkerGone([]byte)            {}

func BenchmarkTasks(b *testing.B) {
	for _, signed := range []bool{false, true} {
		b.Run(fmt.Sprintf("signed=%v", signed), func(b *testing.B) {
			blobs := &fakeBlobs{}
			input := make([]byte, 1024)
			ref, _ := blobs.Put(b.Context(), input)
			module, _ := blobs.Put(b.Context(), []byte("module"))
			m := &instantHost{
				spec: &eventv1.JobSpec{Module: module.Sha256, Input: ref, FuelLimit: 1000}, policy: &eventv1.JobPolicy{RequireAttestation: signed},
				want: int64(b.N), done: make(chan struct{}), gate: make(chan struct{}),
			}
			_, key, _ := ed25519.GenerateKey(nil)
			gw, err := gateway.New(gateway.Config{Key: key, GroupKey: make([]byte, 16), MessagesPerSecond: 1e9},
				gateway.Deps{Orchestrator: m, Blobs: blobs, Challenges: &fakeChallenges{}, Admission: func() *eventv1.AdmissionPolicy { return nil }})
			if err != nil {
				b.Fatal(err)
			}
			m.gw = gw
			mux := http.NewServeMux()
			mux.Handle("/ws/worker", gw)
			mux.Handle("/blob/{sum}", blobs)
			server := httptest.NewServer(mux)
			ctx, cancel := context.WithCancel(context.Background())
			var agents sync.WaitGroup
			for range 4 {
				_, key, _ := ed25519.GenerateKey(nil)
				a, err := agent.New(agent.Config{
					Server: server.URL, Key: key, Runner: &echo{}, Runners: 4, Prefetch: 32, Unsigned: !signed,
					Profile: honestProfile(), DrainTimeout: time.Second, Log: discardLogger(),
				})
				if err != nil {
					b.Fatal(err)
				}
				agents.Go(func() { _ = a.Run(ctx) })
			}
			for m.admitted.Load() < 4 {
				time.Sleep(time.Millisecond)
			}
			b.ResetTimer()
			begin := cputime.Used()
			close(m.gate)
			<-m.done
			b.StopTimer()
			b.ReportMetric(float64((cputime.Used()-begin).Microseconds())/float64(b.N), "cpu-µs/task")
			b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "tasks/s")
			b.ReportMetric(float64(m.acked.Load())/float64(b.N), "acks/task")
			cancel()
			agents.Wait()
			_ = gw.Close()
			server.Close()
		})
	}
}

type echo struct{}

func (echo) Load(context.Context, [32]byte, []byte) error { return nil }
func (echo) Run(_ context.Context, t agent.Task) (agent.Result, error) {
	return agent.Result{Status: eventv1.ResultStatus_RESULT_STATUS_OK, Fuel: 1, Output: t.Input[:32]}, nil
}

// An idle worker costs at most 16 KiB of heap and stack, including the HTTP server. Both ends of
// each connection are in this process, so the test opens only as many as the descriptor limit
// allows. SHARDY_IDLE overrides the number.
func TestIdleWorkersAreCheap(t *testing.T) {
	soaktest.SkipShort(t)
	n := soaktest.Size(0, 500, 2000)
	if s := os.Getenv("SHARDY_IDLE"); s != "" {
		n, _ = strconv.Atoi(s)
	}
	m := &instantHost{want: 0, done: make(chan struct{}), gate: make(chan struct{})}
	_, key, _ := ed25519.GenerateKey(nil)
	// The workers do not answer pings, and connecting all of them takes time.
	cfg := gateway.Config{Key: key, GroupKey: make([]byte, 16), Silence: time.Hour}
	gw, err := gateway.New(cfg, gateway.Deps{
		Orchestrator: m, Blobs: &fakeBlobs{}, Challenges: &fakeChallenges{}, Admission: func() *eventv1.AdmissionPolicy { return nil }, Log: discardLogger(),
	})
	if err != nil {
		t.Fatal(err)
	}
	m.gw = gw
	mux := http.NewServeMux()
	mux.Handle("/ws/worker", gw)
	server := httptest.NewServer(mux)
	defer server.Close()
	defer gw.Close()
	before := memory()
	conns := make([]net.Conn, 0, n)
	defer func() {
		for _, c := range conns {
			_ = c.Close()
		}
	}()
	for range n {
		c, err := bareWorker(server.Listener.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		conns = append(conns, c)
	}
	eventually(t, "sessions", func() bool { return gw.Stats().Sessions == n && m.admitted.Load() == int64(n) })
	close(m.gate)
	each := int64(0)
	// Handshake goroutines may still be exiting.
	for end := time.Now().Add(testTimeout); ; time.Sleep(100 * time.Millisecond) {
		if each = (int64(memory()) - int64(before)) / int64(n); each <= 16<<10 || time.Now().After(end) {
			break
		}
	}
	t.Logf("%d idle workers: %d bytes each, the test's own sockets included", n, each)
	if each > 16<<10 {
		t.Fatalf("each idle worker uses %d bytes, want at most 16 KiB", each)
	}
}

func memory() uint64 {
	for range 3 {
		runtime.GC()
	}
	debug.FreeOSMemory()
	var s runtime.MemStats
	runtime.ReadMemStats(&s)
	return s.HeapInuse + s.StackInuse
}

// bareWorker connects over a plain socket, to use as little memory as possible.
func bareWorker(address string) (net.Conn, error) {
	c, err := net.Dial("tcp", address)
	if err != nil {
		return nil, err
	}
	_, private, _ := ed25519.GenerateKey(nil)
	if err := bareHandshake(c, private); err != nil {
		return nil, err
	}
	return c, nil
}

// maskedFrame returns a binary client frame for a payload of at most 65,535 bytes.
func maskedFrame(payload []byte) []byte {
	b := []byte{0x82}
	if len(payload) < 126 {
		b = append(b, 0x80|byte(len(payload)))
	} else {
		b = append(b, 0x80|126)
		b = binary.BigEndian.AppendUint16(b, uint16(len(payload)))
	}
	var mask [4]byte
	_, _ = rand.Read(mask[:])
	b = append(b, mask[:]...)
	for i, p := range payload {
		b = append(b, p^mask[i%4])
	}
	return b
}
