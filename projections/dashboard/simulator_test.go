package dashboard

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/dispatch"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/actors/rooms"
	"github.com/shardy-network/orchestrator/actors/verification/proof"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blobs"
	"github.com/shardy-network/orchestrator/events/memlog"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// simulator is a minimal orchestrator. Like the host, it runs the real entities and appends their
// facts to an in-memory log. Its workers sign their results and can be made dishonest.
type simulator struct {
	t   testing.TB
	log *memlog.Log

	mu          sync.Mutex // guards blobs, which pages read concurrently
	blobs       map[[32]byte][]byte
	nowUs       int64
	count       uint64
	entities    map[actors.Address]*loadedEntity
	workers     []ed25519.PrivateKey
	nextWorker  int
	tasks       []actors.Task // delivered tasks without an outcome yet
	referee     []actors.Referee
	settled     map[string]*eventv1.SettleJobs
	queue       []queuedEffect
	isDishonest func(worker int, t actors.Task) bool
	output      func(t actors.Task, spec *eventv1.JobSpec) []byte // computes an honest worker's output
}

type loadedEntity struct {
	entity actors.Entity
	next   uint64
}

type queuedEffect struct {
	effect actors.Effect
	id     events.CommandID
}

// chunkJob returns the ID of a chunk's job in a simulated pipeline.
func chunkJob(id string, stage, chunk uint32) string { return pipeline.JobID(id, stage, chunk) }

func newSimulator(t testing.TB) *simulator {
	w := &simulator{
		t: t, log: memlog.New(), nowUs: 1_790_000_000_000_000, entities: map[actors.Address]*loadedEntity{}, blobs: map[[32]byte][]byte{},
		settled:     map[string]*eventv1.SettleJobs{},
		isDishonest: func(int, actors.Task) bool { return false },
		output:      func(t actors.Task, _ *eventv1.JobSpec) []byte { return []byte("out of " + t.Job) },
	}
	t.Cleanup(func() { w.log.Close() })
	for i := range 8 {
		w.workers = append(w.workers, ed25519.NewKeyFromSeed(slices.Repeat([]byte{byte(i + 1)}, 32)))
	}
	return w
}

func (w *simulator) key(worker int) []byte { return w.workers[worker].Public().(ed25519.PublicKey) }

func (w *simulator) put(data []byte) *eventv1.BlobRef {
	sum := sha256.Sum256(data)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.blobs[sum] = data
	return &eventv1.BlobRef{Sha256: sum[:], Size: uint64(len(data))}
}

// Open implements Blobs.
func (w *simulator) Open(_ context.Context, sum [32]byte) (io.ReadCloser, int64, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	data, ok := w.blobs[sum]
	if !ok {
		return nil, 0, blobs.ErrNotFound
	}
	return io.NopCloser(bytes.NewReader(data)), int64(len(data)), nil
}

func (w *simulator) spec() *eventv1.JobSpec {
	w.count++
	return &eventv1.JobSpec{
		Module: slices.Repeat([]byte{7}, 32), Input: w.put(binary.BigEndian.AppendUint64([]byte("input "), w.count)), FuelLimit: 1_000_000,
		Kind: eventv1.JobKind_JOB_KIND_STANDARD, MinTier: 1, Tenant: "acme",
	}
}

func testPolicy() *eventv1.JobPolicy {
	return &eventv1.JobPolicy{
		Redundancy: 2, Margin: 2, MaxReplicas: 5, MaxAttempts: 3, AckTimeoutMs: 5000, MinExecutionTimeoutMs: 10_000,
		MaxExecutionTimeoutMs: 3_600_000, ExecutionSlack: 4, RequireAttestation: true,
		Referee: eventv1.RefereeMode_REFEREE_MODE_ON_NO_QUORUM,
	}
}

// submit submits a standalone job and returns its ID.
func (w *simulator) submit(change func(*eventv1.JobSpec, *eventv1.JobPolicy)) string {
	spec, rules := w.spec(), testPolicy()
	if change != nil {
		change(spec, rules)
	}
	id := events.DeriveEntityID(binary.BigEndian.AppendUint64([]byte("plant"), w.count))
	w.mustExecute(actors.JobAddress(id), &eventv1.Command{Kind: &eventv1.Command_SubmitJob{SubmitJob: &eventv1.SubmitJob{Spec: spec, Policy: rules}}})
	return id
}

// putManifest stores chunks and the manifest that lists them.
func (w *simulator) putManifest(inputs [][]byte) *eventv1.BlobRef {
	manifest := &eventv1.ChunkManifest{}
	for _, in := range inputs {
		manifest.Chunks = append(manifest.Chunks, w.put(in))
	}
	data, err := proto.Marshal(manifest)
	if err != nil {
		w.t.Fatal(err)
	}
	return w.put(data)
}

// addChunks adds a part to a pipeline's input, which has first chunks so far.
func (w *simulator) addChunks(id string, first uint32, inputs [][]byte, more bool) {
	w.mustExecute(actors.PipelineAddress(id), &eventv1.Command{Kind: &eventv1.Command_AddChunks{AddChunks: &eventv1.AddChunks{
		First: first, Part: &eventv1.ChunkPart{Manifest: w.putManifest(inputs), Chunks: uint32(len(inputs))}, More: more,
	}}})
}

// pipeline submits a single-stage pipeline with the given chunks and returns its ID.
func (w *simulator) pipeline(name string, inputs [][]byte, change func(*eventv1.PipelineSpec)) string {
	template := w.spec()
	template.Input, template.Tenant = nil, ""
	spec := &eventv1.PipelineSpec{
		Name: name, Tenant: "acme", Manifest: w.putManifest(inputs), Chunks: uint32(len(inputs)), MaxFailures: 1,
		Stages: []*eventv1.StageSpec{{Name: "only", Template: template, Policy: testPolicy()}},
	}
	if change != nil {
		change(spec)
	}
	id := events.DeriveEntityID(binary.BigEndian.AppendUint64([]byte("plant pipeline"), w.count))
	w.mustExecute(actors.PipelineAddress(id), &eventv1.Command{Kind: &eventv1.Command_SubmitPipeline{SubmitPipeline: &eventv1.SubmitPipeline{Spec: spec}}})
	return id
}

// mustExecute executes a command and all its effects. It fails the test if the command is rejected.
func (w *simulator) mustExecute(to actors.Address, cmd *eventv1.Command) {
	w.t.Helper()
	if err := w.execute(to, cmd); err != nil {
		w.t.Fatalf("%s: %v", to.Stream(), err)
	}
}

func (w *simulator) execute(to actors.Address, cmd *eventv1.Command) error {
	err := w.apply(to, cmd, w.newCommandID())
	for len(w.queue) > 0 {
		e := w.queue[0]
		w.queue = w.queue[1:]
		switch x := e.effect.(type) {
		case actors.Tell:
			_ = w.apply(x.To, x.Command, e.id) // a repeated command may be rejected
		case actors.Seek:
			for _, slot := range x.Slots {
				w.dispatch(x, slot)
			}
		case actors.Deliver:
			w.tasks = append(w.tasks, x.Task)
		case actors.Referee:
			w.referee = append(w.referee, x)
		case actors.SubmitChunks:
			w.submitChunks(x)
		case actors.DeliverCorrection:
			for _, report := range x.Reports {
				w.queue = append(w.queue, queuedEffect{effect: report, id: e.id})
			}
		case actors.SettleChunk:
			s := w.settled[x.Pipeline]
			if s == nil {
				s = &eventv1.SettleJobs{Stage: x.Stage}
				w.settled[x.Pipeline] = s
			}
			s.Jobs = append(s.Jobs, x.Job)
		}
	}
	return err
}

// newCommandID returns an ID that is not derived from another command.
func (w *simulator) newCommandID() events.CommandID {
	w.count++
	return events.NewCommandID(binary.BigEndian.AppendUint64([]byte("fresh"), w.count))
}

func (w *simulator) apply(to actors.Address, cmd *eventv1.Command, id events.CommandID) error {
	w.nowUs += 1000
	cmd.AtUs = w.nowUs
	l := w.entities[to]
	if l == nil {
		kind, ok := rooms.Of(to.Room)
		if !ok {
			w.t.Fatalf("unknown entity type %q", to.Room)
		}
		l = &loadedEntity{entity: kind.Open(to.ID)}
		w.entities[to] = l
	}
	d, err := l.entity.Decide(actors.Rules, cmd)
	if err != nil {
		return err
	}
	w.enqueue(id, d.Effects)
	if len(d.Facts) == 0 {
		return nil
	}
	drafts, err := events.Encode(events.Origin{ID: id, Command: cmd, Node: "plant", Rules: actors.Rules}, d.Facts)
	if err != nil {
		w.t.Fatal(err)
	}
	want := events.Absent
	if l.next > 0 {
		want = events.At(l.next - 1)
	}
	if _, err := w.log.Append(context.Background(), to.Stream(), want, drafts...); err != nil {
		w.t.Fatal(err)
	}
	l.next += uint64(len(drafts))
	for _, f := range d.Facts {
		if err := l.entity.Evolve(f); err != nil {
			w.t.Fatal(err)
		}
	}
	w.enqueue(id, l.entity.React(d.Facts))
	return nil
}

func (w *simulator) enqueue(id events.CommandID, effects []actors.Effect) {
	for i, e := range effects {
		w.queue = append(w.queue, queuedEffect{e, id.Effect(i)})
	}
}

// dispatch assigns a slot round-robin to a worker that has not had the job.
func (w *simulator) dispatch(s actors.Seek, slot uint32) {
	head, err := w.log.Head(context.Background())
	if err != nil {
		w.t.Fatal(err)
	}
	seed := dispatch.Seed(uint64(head), s.Job, slot, 0)
	pick := w.nextWorker % len(w.workers)
	for range w.workers {
		used := slices.ContainsFunc(s.Used, func(h actors.Holder) bool { return bytes.Equal(h.Worker, w.key(pick)) })
		if !used {
			break
		}
		pick = (pick + 1) % len(w.workers)
	}
	w.nextWorker++
	w.queue = append(w.queue, queuedEffect{id: events.NewCommandID([]byte("dispatch"), []byte(s.Job), seed[:]), effect: actors.Tell{
		To: actors.SlotAddress(s.Job, slot),
		Command: &eventv1.Command{Kind: &eventv1.Command_DispatchSlot{DispatchSlot: &eventv1.DispatchSlot{
			Worker: w.key(pick), Group: fmt.Sprintf("group %d", pick), AckTimeoutMs: 5000, ExecutionTimeoutMs: 10_000, MaxAttempts: 3,
			Candidates: [][]byte{w.key(pick)[:8]}, Seed: seed[:], Head: uint64(head),
		}}},
	}})
}

func (w *simulator) submitChunks(x actors.SubmitChunks) {
	w.mu.Lock()
	data := w.blobs[[32]byte(x.Manifest.Sha256)]
	w.mu.Unlock()
	manifest := &eventv1.ChunkManifest{}
	if err := proto.Unmarshal(data, manifest); err != nil {
		w.t.Fatal(err)
	}
	stage := x.Spec.Stages[x.Stage]
	for i := x.From; i < x.To; i++ {
		spec := proto.CloneOf(stage.Template)
		spec.Input, spec.Pipeline, spec.Stage, spec.Chunk, spec.Tenant = manifest.Chunks[i-x.First], x.Pipeline, x.Stage, i, x.Spec.Tenant
		w.queue = append(w.queue, queuedEffect{id: w.newCommandID(), effect: actors.Tell{
			To:      actors.JobAddress(chunkJob(x.Pipeline, x.Stage, i)),
			Command: &eventv1.Command{Kind: &eventv1.Command_SubmitJob{SubmitJob: &eventv1.SubmitJob{Spec: spec, Policy: stage.Policy}}},
		}})
	}
}

// settlePipelines reports the finished jobs to their pipelines.
func (w *simulator) settlePipelines() {
	for id, s := range w.settled {
		delete(w.settled, id)
		w.mustExecute(actors.PipelineAddress(id), &eventv1.Command{Kind: &eventv1.Command_SettleJobs{SettleJobs: s}})
	}
}

func (w *simulator) workerOf(t actors.Task) int {
	return slices.IndexFunc(w.workers, func(k ed25519.PrivateKey) bool { return bytes.Equal(k.Public().(ed25519.PublicKey), t.Worker) })
}

func (w *simulator) ack(t actors.Task) {
	w.mustExecute(actors.SlotAddress(t.Job, t.Slot), &eventv1.Command{Kind: &eventv1.Command_AckTask{AckTask: &eventv1.AckTask{Token: t.Token}}})
}

func (w *simulator) specOf(jobID string) *eventv1.JobSpec {
	return w.entities[actors.JobAddress(jobID)].entity.State().(job.State).Spec
}

// returnResult returns a result for a task, signed by the task's worker.
func (w *simulator) returnResult(t actors.Task, output []byte, change func(*eventv1.ReturnResult)) {
	spec, out := w.specOf(t.Job), w.put(output)
	s := proof.Statement{
		Job: t.Job, Slot: t.Slot, Token: t.Token, Module: [32]byte(spec.Module), Input: [32]byte(spec.Input.Sha256),
		Status: eventv1.ResultStatus_RESULT_STATUS_OK, Fuel: 500_000, Output: [32]byte(out.Sha256),
	}
	c := &eventv1.ReturnResult{
		Token: t.Token, Status: s.Status, Output: out, Fuel: s.Fuel, Attestation: s.Sign(w.workers[w.workerOf(t)]),
	}
	if change != nil {
		change(c)
	}
	w.mustExecute(actors.SlotAddress(t.Job, t.Slot), &eventv1.Command{Kind: &eventv1.Command_ReturnResult{ReturnResult: c}})
}

// removeTask removes and returns the outstanding task at index i.
func (w *simulator) removeTask(i int) actors.Task {
	t := w.tasks[i]
	w.tasks = slices.Delete(w.tasks, i, i+1)
	return t
}

// runAllTasks runs tasks until none are outstanding, and then settles the pipelines.
func (w *simulator) runAllTasks() {
	for len(w.tasks) > 0 {
		w.runNextTask()
	}
	w.settlePipelines()
}

// runNextTask acknowledges the oldest outstanding task and returns its result.
func (w *simulator) runNextTask() {
	t := w.removeTask(0)
	w.nowUs += 3000
	w.ack(t)
	w.nowUs += 20_000 + int64(w.count%7)*3000
	out := w.output(t, w.specOf(t.Job))
	if w.isDishonest(w.workerOf(t), t) {
		out = append([]byte("a lie, "), out...)
	}
	w.returnResult(t, out, nil)
}

// expire lets a task's acknowledgement time out.
func (w *simulator) expire(t actors.Task) {
	w.nowUs += 6_000_000
	w.mustExecute(actors.SlotAddress(t.Job, t.Slot), &eventv1.Command{Kind: &eventv1.Command_ExpireAck{ExpireAck: &eventv1.ExpireAck{Attempt: t.Attempt}}})
}

// deadLetter submits a job and lets every attempt time out, so that it is dead-lettered.
func (w *simulator) deadLetter(change func(*eventv1.JobSpec, *eventv1.JobPolicy)) string {
	id := w.submit(change)
	for i := 0; i < len(w.tasks); {
		if w.tasks[i].Job != id {
			i++
			continue
		}
		w.expire(w.removeTask(i))
		i = 0
	}
	return id
}

func (w *simulator) runReferee() {
	for len(w.referee) > 0 {
		r := w.referee[0]
		w.referee = w.referee[1:]
		w.mustExecute(actors.JobAddress(r.Job), &eventv1.Command{Kind: &eventv1.Command_RecordReferee{RecordReferee: &eventv1.RecordReferee{
			Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_DECIDED, Status: eventv1.ResultStatus_RESULT_STATUS_OK,
			Output: w.put([]byte("out of " + r.Job)), Fuel: 500_000,
		}}})
	}
}

// records returns the decoded records of all streams whose names start with prefix.
func (w *simulator) records(prefix string) []decodedRecord {
	var all []decodedRecord
	for r, err := range w.log.ReadAll(context.Background(), 0, events.Filter{}) {
		if err != nil {
			w.t.Fatal(err)
		}
		if strings.HasPrefix(r.Stream, prefix) {
			all = append(all, decodeRecord(r))
		}
	}
	return all
}
