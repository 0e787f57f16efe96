package agent

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/binary"
	"io"
	"math/big"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	"github.com/shardy-network/orchestrator/gateway/agent/sharing"
	"github.com/shardy-network/orchestrator/gateway/socket"
	"github.com/shardy-network/orchestrator/gateway/wire"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// queueTinyTasks returns the table of an agent without a session. It has measured tiny tasks, and has queued n more,
// whose tokens start at 0.
func queueTinyTasks(t *testing.T, cfg Config, module [32]byte, n int) *taskTable {
	t.Helper()
	cfg.Server = cmp.Or(cfg.Server, "http://shardy.invalid")
	cfg.Key = ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	a, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	tt := a.tasks
	tt.meter.ran(0, time.Microsecond)
	for token := range uint64(n) {
		input := binary.LittleEndian.AppendUint64(make([]byte, 8), token+1) // the primes up to token
		sum := sha256.Sum256(input)
		m := &workerv1.TaskAssign{Token: token, Module: module[:], InputSha256: sum[:], FuelLimit: 1 << 30}
		it := &heldTask{table: tt, first: m, assign: m, input: input}
		tt.byToken[token] = it
		tt.heldBytes += taskBytes(m)
		tt.queue = append(tt.queue, it)
	}
	return tt
}

func queuedTokens(tt *taskTable) (tokens []uint64) {
	for _, it := range tt.queue {
		tokens = append(tokens, it.assign.GetToken())
	}
	return tokens
}

func TestFollowerCount(t *testing.T) {
	for _, c := range []struct {
		name                  string
		run                   time.Duration
		queued, runners, want int
	}{
		{name: "unknown time", queued: 100, runners: 1, want: 0},
		{name: "long tasks", run: sandbox.BatchTime, queued: 100, runners: 1, want: 0},
		{name: "short tasks", run: sandbox.BatchTime / 10, queued: 100, runners: 1, want: 5},
		{name: "tiny tasks", run: time.Microsecond, queued: 100, runners: 1, want: maxFollowers},
		{name: "lone task", run: time.Microsecond, runners: 1, want: 0},
		{name: "several runners", run: time.Microsecond, queued: 100, runners: 4, want: 25},
		{name: "a task for each runner", run: time.Microsecond, queued: 3, runners: 4, want: 0},
	} {
		if got := followerCount(c.run, c.queued, c.runners); got != c.want {
			t.Errorf("%s: got %d, want %d", c.name, got, c.want)
		}
	}
}

func TestBatchTakesOnlyTasksThatMayFollow(t *testing.T) {
	for name, c := range map[string]struct {
		change func(tt *taskTable, third *heldTask)
		want   int
	}{
		"alike":        {func(*taskTable, *heldTask) {}, 3},
		"other module": {func(_ *taskTable, it *heldTask) { it.first.Module = make([]byte, 32) }, 1},
		"shared data":  {func(_ *taskTable, it *heldTask) { it.first.Shared = []*workerv1.SharedData{{}} }, 1},
		"large input":  {func(_ *taskTable, it *heldTask) { it.input = make([]byte, sandbox.BatchBytes) }, 1},
		"cancelled":    {func(tt *taskTable, _ *heldTask) { tt.cancel([]uint64{2}) }, 1},
		"paused":       {func(tt *taskTable, _ *heldTask) { tt.agent.SetPace(sharing.Paused) }, 0},
		"many outputs": {func(tt *taskTable, _ *heldTask) { tt.outputs = maxSpareBytes + 1 }, 0},
	} {
		tt := queueTinyTasks(t, Config{Runner: &stubRunner{}, Runners: 1}, [32]byte{1}, 4)
		first, _ := tt.dequeue(t.Context())
		c.change(tt, tt.byToken[2])
		if got := len(tt.newBatch(first).Take()); got != c.want || len(tt.queue) != 3-c.want {
			t.Errorf("%s: took %d tasks and left %d, want to take %d of 3", name, got, len(tt.queue), c.want)
		}
	}
}

// A batch of five tasks ends while task 2 is in progress. One task is cancelled before or after that moment.
func TestCancellationInABatchAffectsOnlyItsTask(t *testing.T) {
	for cancelled := range uint64(5) {
		for _, early := range []bool{true, false} {
			tt := queueTinyTasks(t, Config{Runner: &stubRunner{}, Runners: 1}, [32]byte{1}, 5)
			first, ctx := tt.dequeue(t.Context())
			b := tt.newBatch(first)
			b.Take()
			if early {
				tt.cancel([]uint64{cancelled})
			}
			b.End([]sandbox.Result{{Status: sandbox.OK, FuelUsed: 0}, {Status: sandbox.OK, FuelUsed: 1}})
			tt.cancel([]uint64{cancelled})

			wantQueue := []uint64{3, 4}
			wantStopped := cancelled == 2
			if early && cancelled == 0 {
				wantQueue = []uint64{1, 2, 3, 4}
				wantStopped = true
			}
			if stopped := ctx.Err() != nil; stopped != wantStopped || !slices.Equal(queuedTokens(tt), wantQueue) {
				t.Fatalf("task %d, early %t: stopped is %t, and the queue is %v", cancelled, early, stopped, queuedTokens(tt))
			}
			if running := len(tt.agent.Status().Running); running > 1 {
				t.Fatalf("%d tasks run in one sandbox", running)
			}
			tt.finish(b, Result{Fuel: 2}, ctx.Err())
			for token, it := range tt.byToken {
				queued := slices.Contains(wantQueue, token)
				if it.failure != nil || queued != (it.result == nil) || !queued && it.result.GetFuel() != token {
					t.Errorf("task %d, early %t: task %d has %v and %v", cancelled, early, token, it.result, it.failure)
				}
			}
			if len(tt.byToken) != 4 || tt.running != 0 {
				t.Errorf("task %d, early %t: %d tasks are held, and %d run", cancelled, early, len(tt.byToken), tt.running)
			}
		}
	}
}

// The agent expects a result soon and holds the messages back for it, but the task in progress never ends.
func TestMessagesDoNotWaitForALongTask(t *testing.T) {
	accepted := make(chan *socket.Conn, 1)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if conn, err := socket.Accept(w, r, wire.Subprotocol, nil, socket.Options{}); err == nil {
			accepted <- conn
		}
	}))
	defer server.Close()
	module := [32]byte{1}
	tt := queueTinyTasks(t, Config{Server: server.URL, Runner: &stubRunner{}, Runners: 1}, module, 1)
	defer tt.agent.writers.Close()
	s, err := tt.agent.connect(t.Context(), gatewayAddr{base: server.URL})
	if err != nil {
		t.Fatal(err)
	}
	defer s.conn.Close()
	conn := <-accepted
	defer conn.Close()
	conn.SetReadDeadline(time.Now().Add(time.Minute))
	receive := func() *workerv1.FromWorker {
		t.Helper()
		_, body, err := conn.Next()
		if err != nil {
			t.Fatal(err)
		}
		b, _ := io.ReadAll(body) // A partial message fails to decode.
		m, err := wire.DecodeFromWorker(b)
		if err != nil {
			t.Fatal(err)
		}
		return m
	}
	tt.attach(s)
	receive() // the acknowledgement of the first task

	tt.add(&workerv1.TaskAssign{Token: 1, Module: module[:]}, nil, 0)
	if m := receive(); !slices.Equal(m.GetTaskAck().GetTokens(), []uint64{1}) {
		t.Fatalf("got %v, want the acknowledgement of the second task", m)
	}
	first, _ := tt.dequeue(t.Context())
	b := tt.newBatch(first)
	b.Take()
	b.End([]sandbox.Result{{Status: sandbox.OK, FuelUsed: 7}})
	if m := receive(); m.GetTaskResult().GetFuel() != 7 {
		t.Fatalf("got %v, want the result of the first task", m)
	}
}

func TestEveryTaskOfABatchGetsItsOwnResult(t *testing.T) {
	original, err := os.ReadFile("../../cmd/shardy/examples/wasm/primes.wasm")
	if err != nil {
		t.Fatal(err)
	}
	module, err := wasm.Rewrite(original, wasm.Options{})
	if err != nil {
		t.Fatal(err)
	}
	pool, err := NewSandboxPool(2, sandbox.Config{})
	if err != nil {
		t.Fatal(err)
	}
	defer pool.Close()
	name := wasm.Name(module)
	if err := pool.Load(t.Context(), name, module); err != nil {
		t.Fatal(err)
	}
	const tasks = 300
	var computed, runners sync.WaitGroup
	computed.Add(tasks)
	count := func(Task, *Result) { computed.Done() }
	tt := queueTinyTasks(t, Config{Runner: pool, Runners: 2, Dishonesty: count}, name, tasks)
	tt.agent.blobs.loads[name] = &moduleLoad{finished: true}
	tt.startRunners(func() { runners.Go(func() { tt.runLoop(context.Background()) }) })
	computed.Wait()
	tt.close()
	runners.Wait()

	primes := uint64(0)
	for token := range uint64(tasks) {
		if big.NewInt(int64(token)).ProbablyPrime(0) {
			primes++
		}
		it := tt.byToken[token]
		if it.result.GetToken() != token || len(it.output) < 8 || binary.LittleEndian.Uint64(it.output) != primes {
			t.Fatalf("task %d has the output %v, want %d", token, it.output, primes)
		}
	}
}
