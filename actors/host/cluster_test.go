package host

import (
	"bytes"
	"context"
	"fmt"
	"iter"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/asynkron/protoactor-go/actor"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/dispatch"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/rooms"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/memlog"
	"github.com/shardy-network/orchestrator/events/soaktest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A testCluster is several hosts on one log. Their messages are copied as if they had crossed a
// network.
type testCluster struct {
	t       *testing.T
	log     *memlog.Log
	members []*testMember
	rules   uint32 // for View.Rules
}

// A testMember is one process of a testCluster. It is also its own Gateway.
type testMember struct {
	*fixture
	cluster *testCluster
	address string
	system  *actor.ActorSystem
	logLink *logLink
	dead    atomic.Bool

	mu        sync.Mutex
	connected map[string]bool // the workers at this member's gateway
	watchers  []watcher       // the actors of other members that watch this member's actors
	restored  []actors.Task   // the attempts that its gateway has accepted through Restore
}

type watcher struct {
	by      *testMember
	pid     *actor.PID
	watched *actor.PID
}

// A logLink is one member's connection to the log, which can be cut.
type logLink struct {
	*memlog.Log
	cut atomic.Bool
}

func (l *logLink) Append(ctx context.Context, stream string, want events.Expect, evs ...events.Draft) (events.Appended, error) {
	if l.cut.Load() {
		return events.Appended{}, events.ErrUnavailable
	}
	return l.Log.Append(ctx, stream, want, evs...)
}

func (l *logLink) AppendAll(ctx context.Context, parts ...events.Batch) ([]events.Appended, error) {
	if l.cut.Load() {
		return nil, events.ErrUnavailable
	}
	return l.Log.AppendAll(ctx, parts...)
}

func (l *logLink) AppendChains(ctx context.Context, appends []events.Chained) ([]events.Outcome, error) {
	return events.AppendChains(ctx, l, appends)
}

func (l *logLink) Read(ctx context.Context, stream string, span events.Span) iter.Seq2[events.Record, error] {
	if l.cut.Load() {
		return func(yield func(events.Record, error) bool) { yield(events.Record{}, events.ErrUnavailable) }
	}
	return l.Log.Read(ctx, stream, span)
}

func (l *logLink) Head(ctx context.Context) (events.Position, error) {
	if l.cut.Load() {
		return 0, events.ErrUnavailable
	}
	return l.Log.Head(ctx)
}

// A memTransport carries one member's messages to the others.
type memTransport struct{ from *testMember }

func (r memTransport) to(pid *actor.PID) *testMember {
	for _, p := range r.from.cluster.members {
		if p.address == pid.Address && !p.dead.Load() && !r.from.dead.Load() {
			return p
		}
	}
	return nil
}

func (r memTransport) SendUserMessage(pid *actor.PID, message any) {
	_, m, sender := actor.UnwrapEnvelope(message)
	if p := r.to(pid); p != nil {
		p.system.Root.RequestWithCustomSender(p.system.NewLocalPID(pid.Id), proto.Clone(m.(proto.Message)), sender)
	}
}

func (r memTransport) SendSystemMessage(pid *actor.PID, message any) {
	w, ok := message.(*actor.Watch)
	if !ok {
		return
	}
	for _, p := range r.from.cluster.members {
		if p.address == pid.Address {
			p.mu.Lock()
			p.watchers = append(p.watchers, watcher{r.from, w.Watcher, pid})
			p.mu.Unlock()
		}
	}
}

func (memTransport) Stop(*actor.PID) {}

func newTestCluster(t *testing.T, n int, edits ...func(*Config)) *testCluster {
	u := &testCluster{t: t, log: memlog.New()}
	for i := range n {
		p := &testMember{cluster: u, address: fmt.Sprint("p", i), logLink: &logLink{Log: u.log}, connected: map[string]bool{}}
		p.system = NewSystem(slog.New(slog.DiscardHandler))
		p.system.ProcessRegistry.Address = p.address
		p.system.ProcessRegistry.RegisterAddressResolver(func(*actor.PID) (actor.Process, bool) { return memTransport{p}, true })
		u.members = append(u.members, p)
		p.fixture = newFixture(t, p.logLink, func(c *Config) {
			c.Node, c.Shards, c.Fence = p.address, 16, p.logLink
			c.Cluster = &Cluster{System: p.system, Open: p.open, Door: p, Broke: func(string) {}}
			for _, edit := range edits {
				edit(c)
			}
		})
		p.host.Start(t.Context(), Open{})
	}
	u.place()
	return u
}

// open lists the open jobs by reading the whole log, in place of the open-work projection.
func (p *testMember) open(ctx context.Context, _ events.Position) (Open, error) {
	open := map[string]bool{}
	for r, err := range p.cluster.log.ReadAll(ctx, 0, events.Filter{Streams: []string{"job-"}}) {
		if err != nil {
			return Open{}, err
		}
		switch r.Type {
		case "JobSubmitted":
			open[r.Stream[4:]] = true
		case "TaskVerified", "JobDeadLettered", "JobCancelled":
			delete(open, r.Stream[4:])
		}
	}
	var o Open
	for id := range open {
		o.Jobs = append(o.Jobs, id)
	}
	return o, nil
}

func (p *testMember) Restore(t actors.Task) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.connected[string(t.Worker)] {
		return false
	}
	p.restored = append(p.restored, t)
	return true
}

func (p *testMember) Yield(_, _ []byte, _ []uint64) []actors.Task { return nil }

// worker connects a worker to this process.
func (p *testMember) worker(i int, credits uint32) {
	p.mu.Lock()
	p.connected[string(key(i))] = true
	p.mu.Unlock()
	p.host.WorkerReady(dispatch.Worker{
		Key: key(i), Tier: 3, MemoryBytes: 1 << 40, ChunkBytes: 1 << 30, MFlops: 1e6, FuelPerMs: 1e6, Credits: credits,
	})
}

// place distributes the shards over the live members.
func (u *testCluster) place() {
	var alive []string
	for _, p := range u.members {
		if !p.dead.Load() {
			alive = append(alive, p.address)
		}
	}
	for _, p := range u.members {
		if p.dead.Load() {
			continue
		}
		v := View{Owners: make([]string, 16), Before: make([]string, 16), Rules: u.rules}
		for i := range v.Owners {
			v.Owners[i] = alive[i%len(alive)]
		}
		for _, a := range alive {
			if a != p.address {
				v.Members = append(v.Members, a)
			}
		}
		p.host.Place(v)
	}
}

// kill disconnects a member from the log and from the other members.
func (u *testCluster) kill(p *testMember) {
	p.dead.Store(true)
	p.logLink.cut.Store(true)
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, w := range p.watchers {
		if ref, ok := w.by.system.ProcessRegistry.GetLocal(w.pid.Id); ok {
			ref.SendSystemMessage(w.pid, &actor.Terminated{Who: w.watched, Why: actor.TerminatedReason_AddressTerminated})
		}
	}
}

func (u *testCluster) close() {
	for _, p := range u.members {
		p.close()
	}
	time.Sleep(3 * time.Second) // Let the throttle goroutines of the actor systems end.
}

// waitVerified waits until no job is open, and checks that each of the given jobs has exactly one
// verdict.
func (u *testCluster) waitVerified(ids []string) {
	u.t.Helper()
	end := time.Now().Add(10 * time.Minute)
	for {
		open, err := u.members[0].open(u.t.Context(), 0)
		if err != nil {
			u.t.Fatal(err)
		}
		if len(open.Jobs) == 0 {
			break
		}
		if time.Now().After(end) {
			u.t.Fatalf("%d of %d jobs are still open", len(open.Jobs), len(ids))
		}
		time.Sleep(time.Second)
	}
	verdicts := map[string]int{}
	for r, err := range u.log.ReadAll(u.t.Context(), 0, events.Filter{Types: []string{"TaskVerified"}}) {
		if err != nil {
			u.t.Fatal(err)
		}
		verdicts[r.Stream]++
	}
	for _, id := range ids {
		if n := verdicts[actors.JobAddress(id).Stream()]; n != 1 {
			u.t.Errorf("job %s has %d verdicts", id, n)
		}
	}
}

// Each member has one worker and each job needs two, so every job depends on a loan.
func TestWorkersAreLent(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		u := newTestCluster(t, 2)
		for i, p := range u.members {
			p.onDeliver = func(task actors.Task) {
				if !bytes.Equal(task.Worker, key(i)) {
					t.Errorf("member %d delivered a task for another member's worker", i)
				}
				p.ack(task)
				p.finish(task, "right")
			}
			p.worker(i, 4)
		}
		var ids []string
		for n := range 40 {
			ids = append(ids, u.members[n%2].submit(n))
		}
		u.waitVerified(ids)
		u.close()
	})
}

// Every member can explain why a job waits, including one that does not own the job.
func TestAnyMemberExplainsAWaitingJob(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		u := newTestCluster(t, 2)
		time.Sleep(time.Second)
		for n := range 4 { // Each member owns some of the jobs.
			id := u.members[0].submit(n)
			time.Sleep(time.Second)
			for i, p := range u.members {
				lines, err := p.host.Explain(t.Context(), id)
				if err != nil || len(lines) == 0 || !strings.HasPrefix(lines[0], "waiting for 2 of 2 workers") {
					t.Errorf("member %d: %q, %v", i, lines, err)
				}
			}
		}
		u.close()
	})
}

// A member dies while the workers of other members compute its jobs. The jobs finish, and no task
// is delivered twice.
func TestTakeover(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		u := newTestCluster(t, 3)
		var mu sync.Mutex
		var held []func()
		for i, p := range u.members[1:] {
			p.onDeliver = func(task actors.Task) {
				p.ack(task)
				mu.Lock()
				defer mu.Unlock()
				held = append(held, func() { p.finish(task, "right") })
			}
			p.worker(i, 64)
		}
		var ids []string
		for n := range 30 {
			ids = append(ids, u.members[0].submit(n))
		}
		time.Sleep(5 * time.Second)
		mu.Lock()
		if len(held) != 60 {
			t.Errorf("%d tasks were delivered, want 60", len(held))
		}
		mu.Unlock()
		u.kill(u.members[0])
		time.Sleep(2 * time.Second)
		u.place()
		time.Sleep(5 * time.Second)
		mu.Lock()
		if len(held) != 60 {
			t.Errorf("%d deliveries after the takeover, want 60", len(held))
		}
		for _, finish := range held {
			finish()
		}
		mu.Unlock()
		u.waitVerified(ids)
		u.close()
	})
}

// allTo returns a view that assigns all shards to owner, for a member whose only peer is other.
func allTo(owner, other *testMember) View {
	return View{Owners: slices.Repeat([]string{owner.address}, 16), Before: make([]string, 16), Members: []string{other.address}}
}

// A member that does not know that its shards were taken cannot write to them, and the new owner
// handles its request.
func TestFormerOwnerIsFenced(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		u := newTestCluster(t, 2)
		time.Sleep(time.Second)
		late, next := u.members[0], u.members[1]
		next.host.Place(allTo(next, late))
		time.Sleep(3 * time.Second)
		begin := time.Now()
		done := make(chan string)
		go func() { done <- late.submit(1) }()
		time.Sleep(retakeDelay / 2)
		late.host.Place(allTo(next, next))
		id := <-done
		if d := time.Since(begin); d > 5*time.Second {
			t.Errorf("the request took %v", d)
		}
		for r, err := range u.log.Read(t.Context(), actors.JobAddress(id).Stream(), events.Span{}) {
			if err != nil {
				t.Fatal(err)
			}
			if e, err := events.DecodeEnvelope(r); err != nil || e.Node != next.address {
				t.Errorf("%s was written by %q, %v", r.Type, e.GetNode(), err)
			}
		}
		if s := next.state(id); s.Phase != job.Open {
			t.Errorf("the job is %v", s.Phase)
		}
		stats, err := late.host.Stats(t.Context())
		if err != nil || stats.Fenced == 0 && late.host.Near(actors.JobAddress(id)) {
			t.Errorf("stats %+v, %v", stats, err)
		}
		u.close()
	})
}

// On a log without a fence, a member submits jobs to shards that it has lost, and only then gets
// the new view. The new owner must complete those jobs.
func TestLateSubmissionReachesNewOwner(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		u := newTestCluster(t, 2, func(c *Config) { c.Fence = nil })
		time.Sleep(time.Second)
		late, next := u.members[0], u.members[1]
		next.onDeliver = func(task actors.Task) {
			next.ack(task)
			next.finish(task, "right")
		}
		next.worker(0, 4)
		next.worker(1, 4)
		next.host.Place(allTo(next, late))
		time.Sleep(3 * time.Second)
		var ids []string
		for n := range 8 {
			ids = append(ids, late.submit(n))
		}
		late.host.Place(allTo(next, next))
		u.waitVerified(ids)
		u.close()
	})
}

// A request is resent because the reply of the shard's previous owner was lost. It must get the
// original reply, and write nothing.
func TestResentRequestIsAppliedOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, memlog.New(), nil)
		f.host.Start(t.Context(), Open{})
		id, cmd := submission(1)
		cmdID := randomCommandID()
		for try, load := range []loadHint{assumeEmpty, checkDuplicate, checkDuplicate} {
			answer := make(chan any, 1)
			f.host.route(&request{
				to: actors.JobAddress(id), id: cmdID, cmd: cmd, kind: kindExternal, load: load,
				onReply: func(reply any, err error) {
					if err != nil {
						t.Error(err)
					}
					answer <- reply
				},
			})
			if got := (<-answer).(job.SubmitReply); got.Existing || got.ID != id {
				t.Errorf("try %d: %+v", try, got)
			}
		}
		if got := eventTypes(t, f.log, events.Filter{Streams: []string{"job-"}}); len(got) != 1 {
			t.Errorf("records %v", got)
		}
		f.close()
		time.Sleep(3 * time.Second)
	})
}

// A refusal writes nothing, so no failed append reveals that the entity in memory is outdated.
func TestFormerOwnerDoesNotRefuseOnOutdatedState(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		u := newTestCluster(t, 2, func(c *Config) { c.Rooms, c.CountEvery, c.IdleAfter = rooms.Of, time.Minute, time.Minute })
		time.Sleep(time.Second)
		late, next := u.members[0], u.members[1]
		if !late.host.Near(actors.WorkerAddress(key(0))) {
			late, next = next, late
		}
		do := func(p *testMember, cmd *eventv1.Command) {
			t.Helper()
			if _, err := p.host.Do(t.Context(), actors.WorkerAddress(key(0)), cmd); err != nil {
				t.Errorf("%T at %s: %v", cmd.Kind, p.address, err)
			}
		}
		do(late, &eventv1.Command{Kind: &eventv1.Command_ConnectWorker{ConnectWorker: &eventv1.ConnectWorker{Key: key(0), Session: key(0)[:16]}}})
		next.host.Place(allTo(next, late))
		time.Sleep(3 * time.Second)
		do(next, &eventv1.Command{Kind: &eventv1.Command_ReportProfile{ReportProfile: &eventv1.ReportProfile{
			Profile: &eventv1.Profile{Mflops: 3000, MaxAllocationBytes: 1 << 30},
		}}})
		time.AfterFunc(retakeDelay/2, func() { late.host.Place(allTo(next, next)) })
		do(late, &eventv1.Command{Kind: &eventv1.Command_RecordChallenge{RecordChallenge: &eventv1.RecordChallenge{ // It needs the profile.
			Kind: eventv1.ChallengeKind_CHALLENGE_KIND_MEMORY, Nonce: []byte{1}, Work: 1 << 20, ElapsedUs: 1000, ProofTtlS: 3600,
		}}})
		u.close()
	})
}

// Close would wait for a shard that was opened again until its context ended.
func TestTakeoverThatEndsDuringCloseLeavesTheShardClosed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		u := newTestCluster(t, 1)
		time.Sleep(time.Second)
		u.close()
		s := u.members[0].host.shards[0]
		if s.activate(); !s.isClosed() {
			t.Error("the shard is open")
		}
	})
}
