package deleter

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/cluster"
	"github.com/shardy-network/orchestrator/actors/deletion"
	"github.com/shardy-network/orchestrator/actors/dispatch"
	"github.com/shardy-network/orchestrator/actors/host"
	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/actors/rooms"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blobs"
	"github.com/shardy-network/orchestrator/events/manifest"
	"github.com/shardy-network/orchestrator/events/memlog"
	"github.com/shardy-network/orchestrator/projections"
	"github.com/shardy-network/orchestrator/projections/holdings"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A world is a log and a store that its members share.
type world struct {
	deletes sync.Map // the latest DeleteContent that a deleter has sent to each address

	t         *testing.T
	log       *memlog.Log
	hostLog   events.Log // the log as the hosts see it
	gateLog   events.Log // the log as the gates see it
	store     *blobs.Store
	clustered bool
	retention time.Duration
	segments  bool // the value of Config.UsesSegments
	// turns, if set, receives a value before each command of a deleter. The command waits for that.
	turns  chan struct{}
	space  func() int64  // the value of Config.SpaceForEvents
	leader func() string // the value of Config.Leader
	// indexing, if it has a member's name, keeps that member's index from reading the log until it is closed.
	indexing map[string]chan struct{}
	// refuse, if set, can fail the commands of a deleter.
	refuse func(to actors.Address) error

	rules     func() uint32 // the value of Config.Rules
	largeFrom uint64        // if it is not 0, it replaces the constant
}

func newWorld(t *testing.T) *world {
	w := &world{t: t, log: memlog.New()}
	w.hostLog = w.log
	w.gateLog = w.log
	var err error
	w.store, err = blobs.Open(t.Context(), "mem://", blobs.Options{Log: w.log})
	w.must(err)
	t.Cleanup(func() {
		time.Sleep(2 * time.Second) // This ends the goroutine that throttles the actor library's log.
		w.store.Close()
		w.log.Close()
	})
	return w
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) has(data string) bool {
	stored, err := w.store.Has(w.t.Context(), sha256.Sum256([]byte(data)))
	w.must(err)
	return stored
}

// listMember appends a fact to the list of members.
func (w *world) listMember(fact events.Fact) {
	w.clustered = true
	id := events.NewCommandID([]byte(events.TypeOf(fact)), []byte(fact.(interface{ GetWho() *eventv1.MemberId }).GetWho().Node))
	drafts, err := new(events.Encoder).Encode(events.Origin{ID: id, Command: new(eventv1.Command)}, []events.Fact{fact})
	w.must(err)
	_, err = w.log.Append(w.t.Context(), cluster.Address.Stream(), events.Any, drafts...)
	w.must(err)
}

func (w *world) erasures() projections.Erasures {
	erased, err := projections.ReadErasures(w.t.Context(), w.log, w.store)
	w.must(err)
	return erased
}

// A member is a process. It is not notified of the facts of other members, so its gate lags by up to pollEvery.
type member struct {
	*world
	*Deleter
	host  *host.Host
	tasks chan actors.Task
	stop  func()
}

func (w *world) start(node string, executes bool) *member {
	ctx, cancel := context.WithCancel(context.Background())
	m, quiet := &member{world: w, tasks: make(chan actors.Task, 1024)}, slog.New(slog.DiscardHandler)
	gate, err := OpenGate(ctx, w.gateLog, w.store, func([][32]byte) {})
	w.must(err)
	w.must(gate.Join(ctx))
	m.host, err = host.New(host.Config{Log: w.hostLog, Rooms: rooms.Of, Courier: m, Blobs: hostBlobs{gate.Store()}, Gate: gate, Node: node, Shards: 1, Logger: quiet})
	w.must(err)
	m.host.Start(ctx, host.Open{})
	m.Deleter = New(Config{
		Host: pacedHost{m.host, w}, Gate: gate, Holdings: holdings.New(heldLog{w.log, w.indexing[node]}, w.store), Node: node, Clustered: w.clustered, Logger: quiet,
		Retention: func() time.Duration { return w.retention }, TenantPeriods: func() []time.Duration { return nil },
		UsesSegments: func() bool { return w.segments }, SpaceForEvents: w.space, Leader: w.leader, Rules: w.rules,
	})
	m.Deleter.largeFrom = cmp.Or(w.largeFrom, largeFrom)
	var running sync.WaitGroup
	running.Go(func() { m.Follow(ctx) })
	if executes {
		running.Go(func() { m.Execute(ctx) })
	}
	m.stop = sync.OnceFunc(func() {
		cancel()
		running.Wait()
		m.host.Close(context.Background())
	})
	w.t.Cleanup(m.stop)
	return m
}

func (m *member) Deliver(t actors.Task, _ bool) { m.tasks <- t }

func (*member) Recall([]byte, uint64, string) {}

// A heldLog tells its head only when released is nil or closed.
type heldLog struct {
	*memlog.Log
	released chan struct{}
}

func (l heldLog) Head(ctx context.Context) (events.Position, error) {
	if l.released != nil {
		select {
		case <-l.released:
		case <-ctx.Done():
			return 0, ctx.Err()
		}
	}
	return l.Log.Head(ctx)
}

type pacedHost struct {
	*host.Host
	w *world
}

func (pacedHost) Near(actors.Address) bool { return true }

func (h pacedHost) Do(ctx context.Context, to actors.Address, cmd *eventv1.Command) (any, error) {
	if h.w.turns != nil && cmd.GetRequestDeletion() == nil {
		select {
		case h.w.turns <- struct{}{}:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	if h.w.refuse != nil {
		if err := h.w.refuse(to); err != nil {
			return nil, err
		}
	}
	if cmd.GetDeleteContent() != nil {
		h.w.deletes.Store(to, cmd)
	}
	return h.Host.Do(ctx, to, cmd)
}

// step lets a deleter send one command. It reports false if none has one to send.
func (w *world) step() bool {
	select {
	case <-w.turns:
		synctest.Wait()
		return true
	case <-time.After(3 * pollEvery):
		return false
	}
}

type hostBlobs struct{ Store }

func (b hostBlobs) Get(ctx context.Context, sum [32]byte) ([]byte, error) {
	return b.Store.Get(ctx, sum, blobs.DefaultMaxBytes)
}

func (b hostBlobs) Put(ctx context.Context, data []byte) (*eventv1.BlobRef, error) {
	_, err := b.Store.Put(ctx, data)
	return refOf(string(data)), err
}

func refOf(data string) *eventv1.BlobRef {
	sum := sha256.Sum256([]byte(data))
	return &eventv1.BlobRef{Sha256: sum[:], Size: uint64(len(data))}
}

func idOf(name string) string { return events.DeriveEntityID([]byte(name)) }

func (m *member) put(data string) *eventv1.BlobRef {
	if _, err := m.gate.Store().Put(context.Background(), []byte(data)); err != nil {
		m.t.Error(err)
	}
	return refOf(data)
}

func (m *member) do(to actors.Address, cmd *eventv1.Command) error {
	_, err := m.host.Do(context.Background(), to, cmd)
	return err
}

func (m *member) submit(name, tenant, input string) error {
	return m.do(actors.JobAddress(idOf(name)), &eventv1.Command{Kind: &eventv1.Command_SubmitJob{SubmitJob: &eventv1.SubmitJob{
		Spec: &eventv1.JobSpec{Module: refOf("module").Sha256, Input: refOf(input), FuelLimit: 1000, Tenant: tenant}, Policy: policy.Default().Standard,
	}}})
}

// ended submits a job and cancels it.
func (m *member) ended(name, tenant, input string) {
	m.put(input)
	m.must(m.submit(name, tenant, input))
	m.must(m.do(actors.JobAddress(idOf(name)), &eventv1.Command{Kind: &eventv1.Command_CancelJob{CancelJob: &eventv1.CancelJob{By: "test"}}}))
}

func (m *member) claim(owner, data string) error {
	return m.do(actors.Address{Room: actors.ContentType, ID: hex.EncodeToString(refOf(data).Sha256)}, &eventv1.Command{
		Kind: &eventv1.Command_ClaimContent{ClaimContent: &eventv1.ClaimContent{Owner: owner, Size: uint64(len(data))}},
	})
}

// submitPipeline stores a manifest, but not its chunks.
func (m *member) submitPipeline(name, tenant string, chunks ...string) error {
	var refs []*eventv1.BlobRef
	for _, chunk := range chunks {
		refs = append(refs, refOf(chunk))
	}
	list, err := manifest.Encode(refs, append([]string{name}, make([]string, len(refs)-1)...))
	if err != nil {
		return err
	}
	return m.do(actors.PipelineAddress(idOf(name)), &eventv1.Command{Kind: &eventv1.Command_SubmitPipeline{SubmitPipeline: &eventv1.SubmitPipeline{
		Spec: &eventv1.PipelineSpec{Tenant: tenant, Manifest: m.put(string(list)), Chunks: uint32(len(chunks)), Stages: []*eventv1.StageSpec{{
			Template: &eventv1.JobSpec{Module: refOf("module").Sha256, FuelLimit: 1000, Tenant: tenant}, Policy: policy.Default().Standard,
		}}},
	}}})
}

// running returns a task of a new job. Its deadline is an hour away.
func (m *member) running(name, tenant string) actors.Task {
	for i := range 2 {
		m.host.WorkerReady(dispatch.Worker{
			Key: bytes.Repeat([]byte{byte(i + 1)}, 32), Tier: 3, MemoryBytes: 1 << 40, ChunkBytes: 1 << 30, MFlops: 1e6, FuelPerMs: 1e6, Credits: 1,
		})
	}
	p := policy.Default().Standard
	p.MinExecutionTimeoutMs, p.MaxExecutionTimeoutMs, p.WaitForStragglers = 3_600_000, 3_600_000, true
	m.must(m.do(actors.JobAddress(idOf(name)), &eventv1.Command{Kind: &eventv1.Command_SubmitJob{SubmitJob: &eventv1.SubmitJob{
		Spec: &eventv1.JobSpec{Module: refOf("module").Sha256, Input: m.put(name), FuelLimit: 1000, Tenant: tenant}, Policy: p,
	}}}))
	t := <-m.tasks
	m.must(m.do(actors.SlotAddress(t.Job, t.Slot), &eventv1.Command{Kind: &eventv1.Command_AckTask{AckTask: &eventv1.AckTask{Token: t.Token}}}))
	return t
}

func (m *member) deleteTenant(tenant string) string {
	id, err := m.Request(m.t.Context(), &eventv1.DeletionRequested{Scope: eventv1.DeletionScope_DELETION_SCOPE_TENANT, Tenant: tenant, Cancel: true, By: "ann"})
	m.must(err)
	return id
}

// outcome returns the totals of a deletion, and fails the test unless it has finished.
func (m *member) outcome(id string) *eventv1.DeletionTotals {
	m.t.Helper()
	s, err := m.Get(m.t.Context(), id)
	if err != nil || s.Phase != deletion.Finished {
		m.t.Fatalf("the deletion is in phase %d: %v", s.Phase, err)
	}
	return s.Outcome.Totals
}
