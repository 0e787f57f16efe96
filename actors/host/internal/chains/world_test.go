package chains_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/dispatch"
	"github.com/shardy-network/orchestrator/actors/host"
	"github.com/shardy-network/orchestrator/actors/host/stored"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/actors/rooms"
	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/actors/story"
	"github.com/shardy-network/orchestrator/actors/verification/sample"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/framing"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/events/manifest"
	"github.com/shardy-network/orchestrator/events/memlog"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const (
	length      = story.SegmentLength
	segmentTime = 2 * time.Second
	// The program returns its state, and traps at its end if that contains poison.
	poison = "poison"

	ok        = eventv1.ResultStatus_RESULT_STATUS_OK
	trap      = eventv1.ResultStatus_RESULT_STATUS_TRAP
	outOfFuel = eventv1.ResultStatus_RESULT_STATUS_OUT_OF_FUEL
)

// An answer is the result of a segment.
type answer struct {
	framing.Trailer
	body   string
	status eventv1.ResultStatus
	fuel   uint64
}

// A world is a host with scripted workers and a referee. Its store drops each state as soon as a job releases it.
type world struct {
	t        *testing.T
	log      *memlog.Log
	host     *host.Host
	segments uint64                          // the length of the program
	program  func(*answer)                   // changes the answers of the workers and the referee
	module   func(name []byte, a *answer)    // does that before program, depending on the module
	lie      func(*eventv1.JobSpec, *answer) // changes those of the workers
	// rotate replaces all workers after each segment.
	rotate      bool
	refereeTime time.Duration
	temp        *stored.TempDir
	// The referee begins no run before this time. It is guarded by mu.
	refereeBusyUntil time.Time

	mu          sync.Mutex
	blobs       map[[32]byte][]byte
	holds       map[[32]byte]map[string]bool // the jobs that hold a state
	justPut     map[[32]byte][]byte          // the blobs that were put at the time putAt
	putAt       time.Time
	open        map[string]bool
	workers     int
	caught      [][]byte
	tasks       []actors.Task
	refereeRuns int
	estimates   []time.Time // the ends of the first check that pipelines have announced
}

func run(t *testing.T, test func(*testing.T, *world)) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{
			t: t, log: memlog.New(), segments: 5, refereeTime: segmentTime,
			blobs: map[[32]byte][]byte{}, holds: map[[32]byte]map[string]bool{}, open: map[string]bool{},
			program: func(*answer) {}, module: func([]byte, *answer) {}, lie: func(*eventv1.JobSpec, *answer) {},
		}
		w.temp = stored.OpenTempDir(t.TempDir(), nil)
		w.start(host.Open{})
		defer func() {
			w.stop()
			if used := w.temp.Used(); used > 0 {
				t.Errorf("the checks have left %d bytes in temporary files", used)
			}
		}()
		test(t, w)
	})
}

func (w *world) start(open host.Open) {
	h, err := host.New(host.Config{
		Log: w.log, Rooms: rooms.Of, Courier: w, Blobs: w, Referee: w, Node: "n", Shards: 2, RingerKey: []byte("secret"),
		Logger: slog.New(slog.DiscardHandler),
		Policy: func() *eventv1.Policy {
			p := policy.Default()
			p.RingerPerMillion = 0
			return p
		},
		Caught: func(context.Context, events.Position, bool) ([][]byte, events.Position, error) {
			w.mu.Lock()
			defer w.mu.Unlock()
			return slices.Clone(w.caught), 0, nil
		},
	})
	if err != nil {
		w.t.Fatal(err)
	}
	w.mu.Lock()
	w.host = h
	w.mu.Unlock()
	h.Observe(w.observe)
	h.Start(w.t.Context(), open)
	w.replaceWorkers()
}

func (w *world) stop() {
	if err := w.host.Close(context.Background()); err != nil {
		w.t.Error(err)
	}
	time.Sleep(time.Minute) // The timers run out.
}

func (w *world) restart(id string) {
	w.stop()
	w.start(host.Open{Jobs: slices.Collect(maps.Keys(w.open)), Pipelines: []string{id}})
}

func key(n int) []byte { return bytes.Repeat([]byte{byte(n), byte(n >> 8)}, 16) }

func (w *world) replaceWorkers() {
	const fleet = 4
	w.mu.Lock()
	defer w.mu.Unlock()
	for range fleet {
		w.host.WorkerDrain(key(w.workers), true)
		w.host.WorkerReady(dispatch.Worker{
			Key: key(w.workers + fleet), Tier: 3, MemoryBytes: 1 << 30, ChunkBytes: 1 << 24, FuelPerMs: 1e8, Credits: 64, Cores: 64,
		})
		w.workers++
	}
}

func (w *world) observe(to actors.Address, facts []events.Fact) {
	replace := false
	w.mu.Lock()
	for _, fact := range facts {
		switch f := fact.(type) {
		case *eventv1.JobSubmitted:
			w.open[to.ID] = true
		case *eventv1.TaskVerified:
			delete(w.open, to.ID)
			replace = replace || w.rotate
		case *eventv1.RefereeDecided:
			w.caught = append(w.caught, f.Caught...)
			replace = len(f.Caught) > 0
		case *eventv1.CheckDeferred:
			w.estimates = append(w.estimates, time.Now().Add(time.Duration(f.RemainingSeconds)*time.Second))
		case *eventv1.SegmentsRecorded:
			w.hold(to.ID, f.Held, f.Released)
		case *eventv1.SegmentsConfirmed:
			w.hold(to.ID, f.Held, f.Released)
		}
	}
	w.mu.Unlock()
	if replace {
		w.replaceWorkers()
	}
}

func (w *world) hold(id string, held, released []*eventv1.BlobRef) {
	for _, ref := range held {
		sum := [32]byte(ref.Sha256)
		if w.holds[sum] == nil {
			w.holds[sum] = map[string]bool{}
		}
		w.holds[sum][id] = true
		// A release can fall between the storing of a state and the fact that holds it. A real store keeps
		// the state then; see TestConfirmedStateIsAlwaysStored in package deleter.
		if data, found := w.justPut[sum]; found && time.Now().Equal(w.putAt) {
			w.blobs[sum] = data
		}
	}
	for _, ref := range released {
		sum := [32]byte(ref.Sha256)
		delete(w.holds[sum], id)
		if len(w.holds[sum]) == 0 {
			delete(w.blobs, sum)
		}
	}
}

func (w *world) Get(_ context.Context, sum [32]byte) ([]byte, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	data, found := w.blobs[sum]
	if !found {
		return nil, events.ErrNotFound
	}
	return data, nil
}

func (w *world) TempDir() *stored.TempDir { return w.temp }

func (w *world) Put(_ context.Context, data []byte) (*eventv1.BlobRef, error) {
	return w.put(data), nil
}

func (w *world) put(data []byte) *eventv1.BlobRef {
	w.mu.Lock()
	defer w.mu.Unlock()
	if now := time.Now(); !now.Equal(w.putAt) {
		w.putAt = now
		w.justPut = map[[32]byte][]byte{}
	}
	sum := sha256.Sum256(data)
	w.blobs[sum] = data
	w.justPut[sum] = data
	return segment.RefOf(data)
}

func (w *world) compute(spec *eventv1.JobSpec, input []byte) answer {
	body, t, fuel := story.AdvanceSegment(input, w.segments*length)
	a := answer{Trailer: t, body: string(body), status: ok, fuel: fuel}
	w.module(spec.Module, &a)
	w.program(&a)
	switch {
	case a.fuel > spec.FuelLimit:
		return answer{status: outOfFuel, fuel: spec.FuelLimit}
	case t.Kind == framing.Result && strings.Contains(a.body, poison):
		a.status = trap
	}
	return a
}

func (a answer) output() []byte {
	if a.status != ok {
		return nil
	}
	return a.After([]byte(a.body))
}

func (w *world) Deliver(task actors.Task, restored bool) {
	if restored {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.tasks = append(w.tasks, task)
	h := w.host
	a := w.compute(task.Spec, w.blobs[[32]byte(task.Spec.Input.Sha256)])
	if len(w.caught) == 0 {
		w.lie(task.Spec, &a)
	}
	time.AfterFunc(segmentTime, func() {
		result := &eventv1.ReturnResult{Token: task.Token, Status: a.status, Fuel: a.fuel, Output: w.put(a.output())}
		h.Tell(actors.SlotAddress(task.Job, task.Slot), &eventv1.Command{Kind: &eventv1.Command_ReturnResult{ReturnResult: result}}, nil)
	})
}

func (*world) Recall([]byte, uint64, string) {}

func (*world) Machines() int { return 1 }

func (w *world) RunSample(ctx, wanted context.Context, q sample.Request) sample.Answer {
	w.mu.Lock()
	wait := time.Until(w.refereeBusyUntil)
	w.mu.Unlock()
	if wait > 0 {
		return q.Later(wait)
	}
	if q.Begins != nil {
		q.Begins()
	}
	if q.Input == nil {
		return sample.Answer{Ruling: w.Run(ctx, q.Spec, true), Store: sample.Stored}
	}
	if ctxtime.Sleep(wanted, w.refereeTime) != nil {
		return sample.Answer{}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.refereeRuns++
	input, err := stored.ReadAll(q.Input)
	if err != nil {
		w.t.Error(err)
	}
	a := w.compute(q.Spec, input)
	output, err := stored.Keep(w, uint64(len(a.output())), func(to io.Writer) error {
		_, err := to.Write(a.output())
		return err
	})
	if err != nil {
		w.t.Error(err)
	}
	return sample.Answer{Output: output, Ruling: &eventv1.RecordReferee{
		Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_DECIDED, Status: a.status, Fuel: a.fuel, Output: segment.RefOf(a.output()),
	}}
}

func (w *world) Run(ctx context.Context, spec *eventv1.JobSpec, _ bool) *eventv1.RecordReferee {
	if input, err := w.Get(ctx, [32]byte(spec.Input.Sha256)); err == nil {
		if a := w.RunSample(ctx, ctx, sample.Request{Spec: spec, Input: stored.Bytes(input)}); a.Ruling != nil {
			defer a.Output.Release()
			_ = stored.Put(ctx, w, a.Output)
			return a.Ruling
		}
	}
	return &eventv1.RecordReferee{Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_FAILED}
}

func template(limit uint64) *eventv1.JobSpec {
	return &eventv1.JobSpec{Module: key(0), FuelLimit: limit, SegmentFuel: length, MinTier: 1}
}

func jobPolicy() *eventv1.JobPolicy {
	p := policy.Default().Standard
	p.RequireAttestation = false
	return p
}

func (w *world) do(to actors.Address, cmd *eventv1.Command) {
	w.t.Helper()
	if _, err := w.host.Do(w.t.Context(), to, cmd); err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) submitJob(input string) string {
	return w.submit(input, template(100*length), jobPolicy())
}

func (w *world) submit(input string, spec *eventv1.JobSpec, p *eventv1.JobPolicy) string {
	id := events.DeriveEntityID([]byte(input))
	submit := &eventv1.SubmitJob{Spec: spec, Policy: p}
	submit.Spec.Input = w.put([]byte(input))
	w.do(actors.JobAddress(id), &eventv1.Command{Kind: &eventv1.Command_SubmitJob{SubmitJob: submit}})
	return id
}

// submitPipeline submits chunks that consist of their numbers.
func (w *world) submitPipeline(name string, chunks uint32, limit uint64, sample *eventv1.SampleSpec) string {
	var inputs []*eventv1.BlobRef
	for n := range chunks {
		inputs = append(inputs, w.put(fmt.Append(nil, n)))
	}
	list, err := manifest.Encode(inputs, nil)
	if err != nil {
		w.t.Fatal(err)
	}
	id := events.DeriveEntityID([]byte(name))
	w.do(actors.PipelineAddress(id), &eventv1.Command{Kind: &eventv1.Command_SubmitPipeline{SubmitPipeline: &eventv1.SubmitPipeline{
		Spec: &eventv1.PipelineSpec{
			Manifest: w.put(list), Chunks: chunks, PrefixedJobs: true, Sample: sample, MaxFailures: chunks - 1,
			Stages: []*eventv1.StageSpec{{Template: template(limit), Policy: jobPolicy()}},
		},
	}}})
	return id
}

func await[S any](w *world, to actors.Address, done func(S) bool) (s S) {
	w.t.Helper()
	for range 4000 {
		state, _, _ := w.host.Inspect(w.t.Context(), to)
		s, _ = state.(S)
		if done(s) {
			return s
		}
		time.Sleep(segmentTime / 7)
	}
	w.t.Fatalf("%s is stuck: %+v", to.Stream(), s)
	return s
}

func (w *world) awaitJob(id string) job.State {
	w.t.Helper()
	return await(w, actors.JobAddress(id), job.Done)
}

func (w *world) awaitSegments(id string, n uint32) segment.Chain {
	w.t.Helper()
	s := await(w, actors.JobAddress(id), func(s job.State) bool { return s.Chain().Len() >= n })
	return s.Chain()
}

// wrongChunks waits for a pipeline to complete.
func (w *world) wrongChunks(id string) (wrong uint32) {
	w.t.Helper()
	s := await(w, actors.PipelineAddress(id), pipeline.Done)
	if s.Phase != pipeline.Completed {
		w.t.Fatalf("the pipeline is %s: %s", s.Phase, s.Detail)
	}
	for n := range s.Chunks {
		if !proto.Equal(s.Results.Output(n), segment.RefOf(fmt.Append(nil, n))) {
			wrong++
		}
	}
	return wrong
}

// wantJobs checks the indices of the segments that workers have received, in order.
func (w *world) wantJobs(want ...uint32) {
	w.t.Helper()
	w.mu.Lock()
	defer w.mu.Unlock()
	var got []uint32
	for _, task := range slices.CompactFunc(slices.Clone(w.tasks), func(a, b actors.Task) bool { return a.Job == b.Job }) {
		got = append(got, task.Spec.Segment.Index)
	}
	if !slices.Equal(got, want) {
		w.t.Errorf("workers computed the segments %v, want %v", got, want)
	}
}

// firstJob returns the first job for a segment that workers have received. It requires mu.
func (w *world) firstJob(index uint32) string {
	return w.tasks[slices.IndexFunc(w.tasks, func(t actors.Task) bool { return t.Spec.Segment.Index == index })].Job
}

// wantCaught checks that the caught workers are those of the first job for a segment.
func (w *world) wantCaught(index uint32) {
	w.t.Helper()
	w.mu.Lock()
	defer w.mu.Unlock()
	first := w.firstJob(index)
	for _, task := range w.tasks {
		caught := slices.ContainsFunc(w.caught, func(key []byte) bool { return bytes.Equal(key, task.Worker) })
		if caught != (task.Job == first) {
			w.t.Errorf("a worker of segment %d: caught is %t", task.Spec.Segment.Index, caught)
		}
	}
}

func (w *world) wantRefereeRuns(want int) {
	w.t.Helper()
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.refereeRuns != want {
		w.t.Errorf("the referee computed %d segments, want %d", w.refereeRuns, want)
	}
}
