package host

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/assignment"
	"github.com/shardy-network/orchestrator/actors/dispatch"
	"github.com/shardy-network/orchestrator/actors/job"
	shardroom "github.com/shardy-network/orchestrator/actors/shard"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/eventstest"
	"github.com/shardy-network/orchestrator/events/memlog"
	"github.com/shardy-network/orchestrator/events/soaktest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// testEntityTypes returns the entity types that most of these tests need.
func testEntityTypes(prefix string) (actors.Kind, bool) {
	k, ok := map[string]actors.Kind{
		actors.JobType: &job.EntityType, actors.AssignmentType: &assignment.EntityType, actors.ShardType: &shardroom.EntityType,
	}[prefix]
	return k, ok
}

// A fixture is a host whose courier records deliveries and passes them to the test.
type fixture struct {
	t    *testing.T
	host *Host
	log  events.Log

	mu        sync.Mutex
	delivered []actors.Task
	restored  []actors.Task
	recalled  []uint64
	onDeliver func(actors.Task) // called without mu

	decided chan actors.Address // receives each job when it ends
}

func (f *fixture) Deliver(t actors.Task, restored bool) {
	f.mu.Lock()
	if restored {
		f.restored = append(f.restored, t)
	} else {
		f.delivered = append(f.delivered, t)
	}
	act := f.onDeliver
	f.mu.Unlock()
	if act != nil && !restored {
		act(t)
	}
}

func (f *fixture) Recall(_ []byte, token uint64, _ string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.recalled = append(f.recalled, token)
}

func newFixture(t *testing.T, log events.Log, edit func(*Config)) *fixture {
	t.Helper()
	f := &fixture{t: t, log: log, decided: make(chan actors.Address, 1<<16)}
	cfg := Config{Log: log, Rooms: testEntityTypes, Courier: f, Node: "n", Shards: 4, Logger: slog.New(slog.DiscardHandler)}
	if edit != nil {
		edit(&cfg)
	}
	if _, has := cfg.Log.(events.Ahead); appendAhead && !has {
		cfg.Log = eventstest.WithAhead(cfg.Log, 0)
	}
	t.Logf("append ahead: %v", appendAhead)
	var err error
	if f.host, err = New(cfg); err != nil {
		t.Fatal(err)
	}
	f.host.Observe(func(to actors.Address, facts []events.Fact) {
		for _, x := range facts {
			switch x.(type) {
			case *eventv1.TaskVerified, *eventv1.JobDeadLettered, *eventv1.JobCancelled:
				f.decided <- to
			}
		}
	})
	return f
}

func (f *fixture) close() {
	f.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	defer cancel()
	if err := f.host.Close(ctx); err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) addWorkers(n int) {
	for i := range n {
		f.host.WorkerReady(anyWorker(i))
	}
}

func anyWorker(i int) dispatch.Worker {
	return dispatch.Worker{
		Key: key(i), Tier: 3, MemoryBytes: 1 << 40, ChunkBytes: 1 << 30, MFlops: 1e6, FuelPerMs: 1e6, Credits: 64,
	}
}

func key(i int) []byte { return bytes.Repeat([]byte{byte(i + 1)}, 32) }

func policyForTest() *eventv1.JobPolicy {
	return &eventv1.JobPolicy{
		Redundancy: 2, Margin: 2, MaxReplicas: 7, MaxAttempts: 5, AckTimeoutMs: 3600_000,
		MinExecutionTimeoutMs: 2 * 3600_000, MaxExecutionTimeoutMs: 2 * 3600_000, ExecutionSlack: 4,
		Referee: eventv1.RefereeMode_REFEREE_MODE_NEVER,
	}
}

func submission(n int) (id string, cmd *eventv1.Command) {
	sum := sha256.Sum256(fmt.Append(nil, n))
	id = events.DeriveEntityID([]byte("test"), fmt.Append(nil, n))
	return id, &eventv1.Command{Kind: &eventv1.Command_SubmitJob{SubmitJob: &eventv1.SubmitJob{
		Spec: &eventv1.JobSpec{
			Module: sum[:], Input: &eventv1.BlobRef{Sha256: sum[:], Size: 10}, FuelLimit: 1000,
			Kind: eventv1.JobKind_JOB_KIND_STANDARD, MinTier: 1,
		},
		Policy: policyForTest(),
	}}}
}

func (f *fixture) submit(n int) string {
	f.t.Helper()
	id, cmd := submission(n)
	if _, err := f.host.Do(context.Background(), actors.JobAddress(id), cmd); err != nil {
		f.t.Fatal(err)
	}
	return id
}

func (f *fixture) ack(t actors.Task) {
	f.host.Tell(actors.SlotAddress(t.Job, t.Slot), &eventv1.Command{Kind: &eventv1.Command_AckTask{AckTask: &eventv1.AckTask{Token: t.Token}}}, nil)
}

func (f *fixture) finish(t actors.Task, output string) { f.finishWithFuel(t, output, 7) }

func (f *fixture) finishWithFuel(t actors.Task, output string, fuel uint64) {
	sum := sha256.Sum256([]byte(output))
	f.host.Tell(actors.SlotAddress(t.Job, t.Slot), &eventv1.Command{Kind: &eventv1.Command_ReturnResult{ReturnResult: &eventv1.ReturnResult{
		Token: t.Token, Status: eventv1.ResultStatus_RESULT_STATUS_OK, Fuel: fuel,
		Output: &eventv1.BlobRef{Sha256: sum[:], Size: uint64(len(output))},
	}}}, nil)
}

func (f *fixture) state(id string) job.State {
	f.t.Helper()
	s, _, err := f.host.Inspect(context.Background(), actors.JobAddress(id))
	if err != nil {
		f.t.Fatal(err)
	}
	return s.(job.State)
}

func eventTypes(t *testing.T, log events.Log, filter events.Filter) []string {
	t.Helper()
	var out []string
	for r, err := range log.ReadAll(t.Context(), 0, filter) {
		if err != nil {
			t.Fatal(err)
		}
		out = append(out, r.Type)
	}
	return out
}

// A job that two workers verify writes exactly ten records.
func TestVerifiedJobWritesTenRecords(t *testing.T) {
	t.Parallel()
	f := newFixture(t, memlog.New(), nil)
	f.onDeliver = func(task actors.Task) {
		f.ack(task)
		f.finish(task, "right")
	}
	f.host.Start(t.Context(), Open{})
	f.addWorkers(2)
	id := f.submit(1)
	<-f.decided
	f.close()
	if s := f.state(id); s.Phase != job.Verified || len(s.Verdict.Agreeing) != 2 {
		t.Fatalf("job is %v with verdict %v", s.Phase, s.Verdict)
	}
	for _, task := range f.delivered {
		if want := f.state(id).SubmittedUs; task.SubmittedUs != want || want == 0 {
			t.Errorf("a task has the submission time %d, want %d", task.SubmittedUs, want)
		}
	}
	got := map[string]int{}
	for _, typ := range eventTypes(t, f.log, events.Filter{Streams: []string{"job-", "assignment-"}}) {
		got[typ]++
	}
	want := map[string]int{"JobSubmitted": 1, "AssignmentDispatched": 2, "TaskAcked": 2, "ResultReturned": 2, "ReplicaReturned": 2, "TaskVerified": 1}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("records %v, want %v", got, want)
	}
}

// TestSilentWorkers lets every acknowledgement time out. Each slot makes five attempts, each with a
// different worker, and then the job becomes a dead letter. The entities are evicted in between, and
// their deadlines load them again.
func TestSilentWorkers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ackTimeout := soaktest.Size(30*time.Second, 2*time.Minute, time.Hour)
		f := newFixture(t, memlog.New(), func(c *Config) { c.IdleAfter = min(ackTimeout/3, time.Minute) })
		f.host.Start(t.Context(), Open{})
		f.addWorkers(12)
		id, cmd := submission(1)
		cmd.GetSubmitJob().Policy.AckTimeoutMs = uint32(ackTimeout.Milliseconds())
		if _, err := f.host.Do(t.Context(), actors.JobAddress(id), cmd); err != nil {
			t.Fatal(err)
		}
		begin := time.Now()
		<-f.decided
		if d := time.Since(begin); d < 15*ackTimeout || d > 16*ackTimeout {
			t.Errorf("dead-lettered after %v, want ack timeouts of 1, 2, 4, 4 and 4 times %v", d, ackTimeout)
		}
		s := f.state(id)
		if s.Phase != job.DeadLettered || s.DeadLetter.Reason != eventv1.DeadLetterReason_DEAD_LETTER_REASON_DELIVERY_EXHAUSTED {
			t.Errorf("job is %v: %v", s.Phase, s.DeadLetter)
		}
		synctest.Wait()
		f.mu.Lock()
		holders := map[string]int{}
		for _, d := range f.delivered {
			holders[string(d.Worker)]++
		}
		if len(f.delivered) != 10 || len(holders) != 10 || len(f.recalled) != 20 { // once at the timeout, and once when the slot closes
			t.Errorf("%d deliveries to %d workers, %d recalled; want 10, 10, 20", len(f.delivered), len(holders), len(f.recalled))
		}
		f.mu.Unlock()
		f.close()
		time.Sleep(3 * time.Second) // Let the actor system's throttle goroutine end.
	})
}

// One worker exceeds its execution timeout on every task. All jobs must be verified nevertheless.
func TestSlowWorker(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, memlog.New(), nil)
		slow := string(key(0))
		f.onDeliver = func(task actors.Task) {
			f.ack(task)
			if string(task.Worker) != slow {
				f.finish(task, "right")
			}
		}
		f.host.Start(t.Context(), Open{})
		f.addWorkers(3)
		var ids []string
		for i := range 20 {
			ids = append(ids, f.submit(i))
		}
		for range ids {
			<-f.decided
		}
		for _, id := range ids {
			if s := f.state(id); s.Phase != job.Verified {
				t.Errorf("job %s is %v", id, s.Phase)
			}
		}
		if len(eventTypes(t, f.log, events.Filter{Types: []string{"ExecutionTimedOut"}})) == 0 {
			t.Error("the slow worker never timed out, so the test is ineffective")
		}
		f.close()
		time.Sleep(3 * time.Second)
	})
}

// TestRestart closes a host while each job has one slot returned and one in flight, and starts
// another host on the same log.
func TestRestart(t *testing.T) {
	t.Parallel()
	log := memlog.New()
	f := newFixture(t, log, nil)
	var held []actors.Task
	f.onDeliver = func(task actors.Task) {
		switch n := task.Spec.Input.Size; {
		case n != 10:
			t.Errorf("input of %d bytes", n)
		case task.Slot == 0:
			f.ack(task)
			f.finish(task, "right")
		}
	}
	f.host.Start(t.Context(), Open{})
	f.addWorkers(2)
	var open []string
	for i := range 50 {
		open = append(open, f.submit(i))
	}
	waitFor(t, func() bool {
		f.mu.Lock()
		defer f.mu.Unlock()
		return len(f.delivered) == 100 && len(eventTypes(t, log, events.Filter{Types: []string{"ReplicaReturned"}})) == 50
	})
	f.close()
	for _, d := range f.delivered {
		if d.Slot == 1 {
			held = append(held, d)
		}
	}
	if len(held) != 50 {
		t.Fatalf("%d slots are in flight, want 50", len(held))
	}

	g := newFixture(t, log, func(c *Config) { c.ReconnectGrace = time.Hour })
	g.host.Start(t.Context(), Open{Jobs: open})
	g.addWorkers(2)
	waitFor(t, func() bool {
		g.mu.Lock()
		defer g.mu.Unlock()
		return len(g.restored) == 50
	})
	for _, d := range g.restored {
		if d.Spec == nil || d.Policy == nil || d.Token == 0 || d.SubmittedUs != g.state(d.Job).SubmittedUs {
			t.Fatalf("restored task lacks its context: %+v", d)
		}
		g.finish(d, "right")
	}
	for range open {
		<-g.decided
	}
	g.close()
	verdicts := eventTypes(t, log, events.Filter{Types: []string{"TaskVerified"}})
	if len(verdicts) != 50 || len(g.delivered) != 0 {
		t.Errorf("%d verdicts and %d new deliveries, want 50 and 0", len(verdicts), len(g.delivered))
	}
}

// testTimeout is generous, to allow for a loaded machine.
const testTimeout = 2 * time.Minute

// waitFor polls until ok returns true. It is for conditions that the host does not signal, such as
// the content of the log.
func waitFor(t *testing.T, ok func() bool) {
	t.Helper()
	deadline := time.Now().Add(testTimeout)
	for !ok() {
		if time.Now().After(deadline) {
			t.Fatal("timed out")
		}
		time.Sleep(time.Millisecond)
	}
}

// A flakyLog fails the appends that fail selects, either before or after they are written.
type flakyLog struct {
	events.Log
	mu   sync.Mutex
	fail func(stream string) (before, after bool)
}

func (l *flakyLog) Append(ctx context.Context, stream string, want events.Expect, evs ...events.Draft) (events.Appended, error) {
	l.mu.Lock()
	before, after := l.fail(stream)
	l.mu.Unlock()
	if before {
		return events.Appended{}, fmt.Errorf("%w: refused", events.ErrUnavailable)
	}
	at, err := l.Log.Append(ctx, stream, want, evs...)
	if err == nil && after {
		return events.Appended{}, fmt.Errorf("%w: reply lost", events.ErrUnavailable)
	}
	return at, err
}

// TestUnreliableLog loses some appends and some replies to appends. Every job must be verified
// exactly once.
func TestUnreliableLog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n, taken := 0, 0
		log := &flakyLog{Log: memlog.New(), fail: func(stream string) (bool, bool) {
			if strings.HasPrefix(stream, "shard-") {
				taken++
				return taken%2 == 1, false
			}
			n++
			return n%7 == 0, n%5 == 0
		}}
		f := newFixture(t, log, nil)
		f.onDeliver = func(task actors.Task) {
			// A worker resends a result that was not accepted.
			f.returnWithRetry(task)
		}
		f.host.Start(t.Context(), Open{})
		f.addWorkers(3)
		const jobs = 40
		for i := range jobs {
			id, cmd := submission(i)
			for {
				_, err := f.host.Do(t.Context(), actors.JobAddress(id), cmd)
				if err == nil {
					break
				}
				if !errors.Is(err, events.ErrUnavailable) {
					t.Fatal(err)
				}
				time.Sleep(100 * time.Millisecond)
			}
		}
		for range jobs {
			select {
			case <-f.decided:
			case <-time.After(100 * time.Hour):
				t.Fatal("a job is stuck")
			}
		}
		if got := len(eventTypes(t, log, events.Filter{Types: []string{"TaskVerified"}})); got != jobs {
			t.Errorf("%d verdicts for %d jobs", got, jobs)
		}
		f.close()
		time.Sleep(30 * time.Second)
	})
}

func (f *fixture) returnWithRetry(t actors.Task) {
	sum := sha256.Sum256([]byte("right"))
	cmd := &eventv1.Command{Kind: &eventv1.Command_ReturnResult{ReturnResult: &eventv1.ReturnResult{
		Token: t.Token, Status: eventv1.ResultStatus_RESULT_STATUS_OK, Fuel: 7, Output: &eventv1.BlobRef{Sha256: sum[:], Size: 5},
	}}}
	f.host.Tell(actors.SlotAddress(t.Job, t.Slot), cmd, func(_ any, err error) {
		if errors.Is(err, events.ErrUnavailable) {
			time.AfterFunc(time.Second, func() { f.returnWithRetry(t) })
		}
	})
}

// Close returns promptly when the log has failed permanently, even though requests are waiting for
// it.
func TestCloseWithoutALog(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	gone := false
	log := &flakyLog{Log: memlog.New(), fail: func(string) (bool, bool) { return gone, false }}
	f := newFixture(t, log, func(c *Config) { c.Shards = 64 })
	f.host.Start(t.Context(), Open{})
	f.addWorkers(2)
	for i := range 5 {
		f.submit(i)
	}
	log.mu.Lock()
	gone = true
	log.mu.Unlock()
	// Some of these jobs are in shards that were taken, and some in shards that can no longer be
	// taken.
	for i := range 500 {
		id, cmd := submission(100 + i)
		f.host.Tell(actors.JobAddress(id), cmd, nil)
	}
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	if err := f.host.Close(ctx); err != nil {
		t.Error(err)
	}
}

// A full mailbox refuses submissions at once, and answers all those that it has accepted.
func TestFullMailbox(t *testing.T) {
	t.Parallel()
	gate := make(chan struct{})
	log := &gatedLog{Log: memlog.New(), gate: gate}
	f := newFixture(t, log, func(c *Config) { c.EntityMailbox = 10 })
	f.host.Start(t.Context(), Open{})
	id, _ := submission(1)
	answers := make(chan error, 100)
	for range 100 {
		_, cmd := submission(1)
		f.host.Tell(actors.JobAddress(id), cmd, func(_ any, err error) { answers <- err })
	}
	close(gate)
	taken, busy := 0, 0
	for range 100 {
		switch err := <-answers; {
		case err == nil:
			taken++
		case errors.Is(err, ErrBusy):
			busy++
		default:
			t.Fatal(err)
		}
	}
	if taken < 10 || busy < 50 {
		t.Errorf("%d submissions were accepted and %d refused as busy, want at least 10 and 50", taken, busy)
	}
	f.close()
	if _, err := f.host.Do(t.Context(), actors.JobAddress(id), &eventv1.Command{}); !errors.Is(err, ErrStopped) {
		t.Errorf("after Close: %v", err)
	}
}

type gatedLog struct {
	events.Log
	gate chan struct{}
}

func (l *gatedLog) Append(ctx context.Context, stream string, want events.Expect, evs ...events.Draft) (events.Appended, error) {
	<-l.gate
	return l.Log.Append(ctx, stream, want, evs...)
}

// TestRepeatedRequeuesReuseActorsSafely makes jobs leave memory and return in whichever actor is
// free. No job may see the state that an actor held in an earlier round.
func TestRepeatedRequeuesReuseActorsSafely(t *testing.T) {
	t.Parallel()
	f := newFixture(t, memlog.New(), func(c *Config) { c.Shards = 1 })
	const jobs, rounds = 24, 6
	var mu sync.Mutex
	round := map[string]int{}
	f.onDeliver = func(task actors.Task) {
		mu.Lock()
		last := round[task.Job] >= rounds
		mu.Unlock()
		if last {
			f.finish(task, "right")
			return
		}
		f.host.Tell(actors.SlotAddress(task.Job, task.Slot), &eventv1.Command{Kind: &eventv1.Command_ReturnResult{ReturnResult: &eventv1.ReturnResult{
			Token: task.Token, Status: eventv1.ResultStatus_RESULT_STATUS_TRAP, Fuel: 7,
		}}}, nil)
	}
	f.host.Observe(func(to actors.Address, facts []events.Fact) {
		if _, ok := facts[len(facts)-1].(*eventv1.JobDeadLettered); !ok {
			return
		}
		mu.Lock()
		round[to.ID]++
		mu.Unlock()
		f.host.Tell(to, &eventv1.Command{Kind: &eventv1.Command_RequeueJob{RequeueJob: &eventv1.RequeueJob{By: "test", Reason: "again"}}}, nil)
	})
	f.host.Start(t.Context(), Open{})
	f.addWorkers(3)
	for i := range jobs {
		f.submit(i)
	}
	for range jobs * (rounds + 1) {
		select {
		case <-f.decided:
		case <-time.After(testTimeout):
			t.Fatal("a job is stuck")
		}
	}
	f.close()
	if n := len(eventTypes(t, f.log, events.Filter{Types: []string{"TaskVerified"}})); n != jobs {
		t.Errorf("%d verdicts for %d jobs", n, jobs)
	}
}

// A freed actor must discard its entity, because that state would be stale if the actor got the
// same entity again.
func TestFreedActorDropsItsState(t *testing.T) {
	t.Parallel()
	f := newFixture(t, memlog.New(), nil)
	id, submit := submission(1)
	addr := actors.JobAddress(id)
	s := f.host.shardOf(addr)
	e := &entityActor{parent: s.parent}
	give := func(cmd *eventv1.Command) {
		s.mu.Lock()
		if s.children[addr] == nil {
			s.register(&entry{pid: actor.NewPID("nowhere", "test")}, addr)
		}
		in := s.children[addr]
		in.pending++
		s.mu.Unlock()
		e.process(nil, &request{to: addr, id: randomCommandID(), cmd: cmd, shard: s, entry: in})
	}
	give(submit)
	if e.addr != addr || e.entity.Done() {
		t.Fatalf("the actor is bound to %v", e.addr)
	}
	give(&eventv1.Command{AtUs: 1, Kind: &eventv1.Command_CancelJob{CancelJob: &eventv1.CancelJob{By: "test"}}})
	if e.entity != nil || e.loaded || e.addr != (actors.Address{}) {
		t.Errorf("the freed actor still holds %v", e.addr)
	}
	s.mu.Lock()
	ours := func(x *entry) bool { return x.pid.Id == "test" }
	// The list may also have actors that the job's effects have used.
	if s.children[addr] != nil || !slices.ContainsFunc(s.free, ours) {
		t.Errorf("the entity is still in memory, or its actor is not free")
	}
	s.free = slices.DeleteFunc(s.free, ours) // The entry has no real actor that Close could stop.
	s.mu.Unlock()
	f.close()
}

// The host refuses an unknown entity type, and Inspect reports an entity that does not exist.
func TestUnknownEntityType(t *testing.T) {
	t.Parallel()
	f := newFixture(t, memlog.New(), nil)
	defer f.close()
	f.host.Start(t.Context(), Open{})
	if _, err := f.host.Do(t.Context(), actors.Address{Room: "cellar", ID: "1"}, &eventv1.Command{}); !errors.Is(err, ErrUnknownEntityType) {
		t.Errorf("got %v", err)
	}
	if _, _, err := f.host.Inspect(t.Context(), actors.JobAddress("none")); !errors.Is(err, events.ErrNotFound) {
		t.Errorf("inspect: %v", err)
	}
}
