package federation

import (
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	rules "github.com/shardy-network/orchestrator/actors/worker"
	"github.com/shardy-network/orchestrator/cmd/internal/storage"
	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/pebblelog"
	"github.com/shardy-network/orchestrator/gateway/agent"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// testWorker is a worker that runs inside the test process. It uses the real agent, session and
// signatures, but counts primes natively instead of in a sandbox, so a dozen of them are cheap.
type testWorker struct {
	key ed25519.PrivateKey
}

func newTestWorker(operator string, i int) *testWorker {
	seed := sha256.Sum256(fmt.Appendf(nil, "hand %d of %s", i, operator))
	return &testWorker{ed25519.NewKeyFromSeed(seed[:])}
}

func (h *testWorker) public() ed25519.PublicKey { return public(h.key) }

// primesRunner is the [agent.Runner] of a testWorker.
type primesRunner struct{}

func (primesRunner) Load(context.Context, [32]byte, []byte) error { return nil }

func (primesRunner) Run(_ context.Context, t agent.Task) (agent.Result, error) {
	if t.Job == "" || len(t.Input) != 16 {
		return agent.Result{}, errors.New("test workers run only primes jobs")
	}
	asked := site.Task{Low: binary.LittleEndian.Uint64(t.Input), High: binary.LittleEndian.Uint64(t.Input[8:])}
	return agent.Result{Status: eventv1.ResultStatus_RESULT_STATUS_OK, Fuel: 1_000_000, Output: asked.Answer()}, nil
}

// workerProfile returns the profile that all test workers claim.
func workerProfile() *eventv1.Profile {
	return &eventv1.Profile{
		Mflops: 4000, MaxAllocationBytes: 512 << 20, ChunkBytes: 4 << 20, Cores: 2, Arch: "any", Os: "any", Engine: "e2e", Agent: "e2e",
	}
}

// preAdmitWorkers writes events into a new log that record the operator's workers as benchmarked an
// hour ago. The orchestrator then admits them without a benchmark, which they could not pass. The
// worker entity's own rules produce the events.
func (o *operator) preAdmitWorkers() {
	o.Helper()
	if len(o.workers) == 0 {
		return
	}
	log, err := pebblelog.Open(storage.LogDir(o.Dir), pebblelog.Options{})
	o.Must(err)
	defer func() { o.Must(log.Close()) }()
	for _, h := range o.workers {
		_, err := log.Append(o.Context(), actors.WorkerAddress(h.public()).Stream(), events.Absent, o.firstSessionEvents(h)...)
		o.Must(err)
	}
}

// firstSessionEvents returns the events of a worker's first session, including its benchmarks.
func (o *operator) firstSessionEvents(h *testWorker) []events.Draft {
	o.Helper()
	key, at := h.public(), time.Now().Add(-time.Hour).UnixMicro()
	session, to := key[:rules.SessionSize], actors.WorkerAddress(key)
	e := rules.EntityType.Open(to.ID)
	var all []events.Draft
	for i, cmd := range []*eventv1.Command{
		{Kind: &eventv1.Command_ConnectWorker{ConnectWorker: &eventv1.ConnectWorker{Key: key, Session: session}}},
		{Kind: &eventv1.Command_ReportProfile{ReportProfile: &eventv1.ReportProfile{Profile: workerProfile()}}},
		{Kind: &eventv1.Command_RecordChallenge{RecordChallenge: &eventv1.RecordChallenge{
			Kind: eventv1.ChallengeKind_CHALLENGE_KIND_COMPUTE, Nonce: []byte("compute"), Work: 4_000_000_000, Fuel: 1, ElapsedUs: 1_000_000,
		}}},
		{Kind: &eventv1.Command_RecordChallenge{RecordChallenge: &eventv1.RecordChallenge{
			Kind: eventv1.ChallengeKind_CHALLENGE_KIND_MEMORY, Nonce: []byte("memory"), Work: 512 << 20, ElapsedUs: 1_000_000,
		}}},
		{Kind: &eventv1.Command_DisconnectWorker{DisconnectWorker: &eventv1.DisconnectWorker{Session: session, Why: "gone home"}}},
	} {
		cmd.AtUs = at + int64(i)
		d, err := e.Decide(actors.Rules, cmd)
		o.Must(err)
		drafts, err := events.Encode(events.Origin{
			ID: events.NewCommandID([]byte(to.Stream()), []byte{byte(i)}), Command: cmd, Node: "before", Rules: actors.Rules,
		}, d.Facts)
		o.Must(err)
		for _, fact := range d.Facts {
			o.Must(e.Evolve(fact))
		}
		all = append(all, drafts...)
	}
	return all
}

// startWorkers starts the operator's workers, unless they are running already. They reconnect
// automatically after the orchestrator restarts.
func (o *operator) startWorkers() {
	o.Helper()
	if o.workersStarted {
		return
	}
	o.workersStarted = true
	ctx, cancel := context.WithCancel(context.WithoutCancel(o.Context()))
	ended := make(chan struct{}, len(o.workers))
	logFile, err := os.Create(filepath.Join(o.LogDir, "hands.log"))
	o.Must(err)
	for _, h := range o.workers {
		a, err := agent.New(agent.Config{
			Server: o.URL(), Key: h.key, Profile: workerProfile(), Runner: primesRunner{}, Runners: 2, Prefetch: 4,
			MinBackoff: 50 * time.Millisecond, MaxBackoff: 500 * time.Millisecond, DrainTimeout: 100 * time.Millisecond,
			Log: slog.New(slog.NewTextHandler(logFile, nil)),
		})
		o.Must(err)
		go func() {
			_ = a.Run(ctx) // The tests check the outcome in the orchestrator's log.
			ended <- struct{}{}
		}()
	}
	o.Cleanup(func() {
		cancel()
		for range o.workers {
			<-ended
		}
		_ = logFile.Close()
	})
}
