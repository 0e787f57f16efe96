package pipeline_test

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/actors/pipeline/chunkstate"
	"github.com/shardy-network/orchestrator/actors/story"
	"github.com/shardy-network/orchestrator/actors/verification/sample"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/soaktest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A sampledWorld runs a pipeline and its planner. Messages are reordered and repeated, the process
// crashes, and the user cancels and resumes. Some workers return wrong outputs and false failures.
type sampledWorld struct {
	t       *testing.T
	random  *rand.Rand
	now     time.Duration
	state   pipeline.State
	planner *sample.Planner
	seen    map[string]int // facts by type

	pending   []func()
	checking  bool
	manifests map[string][]*eventv1.BlobRef
	jobs      map[string]*modelJob
	liars     map[string][]byte // by output, the workers whose lies it derives from
	dishonest byte              // the workers below this number
	caught    [][]byte
}

type modelJob struct {
	input  *eventv1.BlobRef
	stage  uint32
	worker byte
	report *eventv1.SettledJob
}

const modelWorkers = 8

func workerKey(n byte) []byte { return bytes.Repeat([]byte{n + 1}, 32) }

// derive returns the output for an input, which is wrong if a liar is given.
func (w *sampledWorld) derive(input *eventv1.BlobRef, liar ...byte) *eventv1.BlobRef {
	sum := sha256.Sum256(slices.Concat(input.Sha256, liar))
	w.liars[string(sum[:])] = slices.Concat(w.liars[string(input.Sha256)], liar)
	return &eventv1.BlobRef{Sha256: sum[:], Size: 1}
}

func (w *sampledWorld) manifest(chunks []*eventv1.BlobRef) *eventv1.BlobRef {
	name := ref(uint32(len(w.manifests)))
	w.manifests[string(name.Sha256)] = chunks
	return name
}

func (w *sampledWorld) do(cmd *eventv1.Command) {
	d, err := pipeline.Decide(w.state, cmd)
	if err != nil && cmd.GetStartStage() == nil {
		w.t.Fatalf("%v: %v", cmd, err)
	}
	for _, fact := range d.Facts {
		w.seen[events.TypeOf(fact)]++
		w.state, err = pipeline.Evolve(w.state, fact)
		if err != nil {
			w.t.Fatal(err)
		}
	}
	if len(d.Facts) > 0 {
		w.react(d.Facts)
	}
}

func (w *sampledWorld) later(cmd proto.Message) {
	for range 1 + w.random.IntN(5)/4 {
		w.pending = append(w.pending, func() { w.do(story.Command(0, cmd)) })
	}
}

func (w *sampledWorld) react(facts []events.Fact) {
	view, active := w.state.SampleView()
	switch {
	case !active:
		w.planner = nil
	case w.planner == nil:
		secret := []byte{byte(w.random.IntN(2))} // Another member may have taken over.
		w.planner = sample.NewPlanner(sample.Config{Pipeline: id, Secret: secret, Referees: 1, WrongResults: 3}, view)
		w.now = 0
	default:
		w.planner.Observe(view, w.now)
	}
	for _, effect := range pipeline.React(w.state, facts) {
		switch x := effect.(type) {
		case actors.SubmitChunks:
			for n := x.From; n < x.To; n++ {
				w.submit(x, n)
			}
		case actors.RecomputeChunks:
			for _, r := range x.Jobs {
				w.compute(r.Job, x.Stage, w.jobs[r.Original].input, &eventv1.SettledJob{Chunk: r.Chunk, Job: r.Job, Recomputation: r.Number})
			}
		case actors.GatherStage:
			w.later(&eventv1.StartStage{Stage: x.Stage, Manifest: w.manifest(x.Outputs), Chunks: uint32(len(x.Outputs)), Rewinds: x.Rewinds})
		}
	}
}

func (w *sampledWorld) submit(x actors.SubmitChunks, n uint32) {
	job := pipeline.ResumedJobID(id, true, x.Resumption, x.Stage, n)
	report := &eventv1.SettledJob{Chunk: n}
	switch {
	case n%3 == 0:
		job = events.DeriveEntityID([]byte(job))
		report.Reused = job
		report.Resumption = x.Resumption
	case x.Resumption > 0:
		report.Job = job
	}
	w.compute(job, x.Stage, w.manifests[string(x.Manifest.Sha256)][n], report)
}

// compute decides a job, unless it exists, and has it report.
func (w *sampledWorld) compute(job string, stage uint32, input *eventv1.BlobRef, report *eventv1.SettledJob) {
	if w.jobs[job] == nil {
		worker := byte(w.random.IntN(modelWorkers))
		report.Voters = chunkstate.EncodeVoters([][]byte{workerKey(worker)})
		switch luck := w.random.IntN(12); {
		case report.Recomputation > 0 && luck == 11:
			report.Reason = eventv1.DeadLetterReason_DEAD_LETTER_REASON_DELIVERY_EXHAUSTED
		case worker >= w.dishonest || luck > 3:
			report.Output = w.derive(input)
		case luck == 0 && report.Reused == "":
			report.Reason = eventv1.DeadLetterReason_DEAD_LETTER_REASON_JOB_FAILED
		default:
			report.Output = w.derive(input, worker)
		}
		report.Verified = report.Output != nil
		w.jobs[job] = &modelJob{input: input, stage: stage, worker: worker, report: report}
	}
	w.later(settle(stage, w.jobs[job].report))
}

// review has the referee compute a job, which corrects a wrong verdict.
func (w *sampledWorld) review(job string) *eventv1.BlobRef {
	j := w.jobs[job]
	right := w.derive(j.input)
	if j.report.Verified && !proto.Equal(right, j.report.Output) {
		w.caught = append(w.caught, workerKey(j.worker))
		j.report = proto.CloneOf(j.report)
		j.report.Output = right
		j.report.Corrected = true
		j.report.Checked = true
		w.later(settle(j.stage, j.report))
	}
	return right
}

func (w *sampledWorld) plan() {
	for range 100 {
		if w.planner == nil {
			return
		}
		w.planner.Catch(w.caught)
		cmd := w.planner.Command(w.now)
		if cmd == nil {
			w.startCheck()
			return
		}
		w.do(cmd)
	}
	w.t.Fatalf("the planner keeps sending %v", w.planner.Command(w.now))
}

func (w *sampledWorld) startCheck() {
	if w.checking {
		return
	}
	planner := w.planner
	check, ok := planner.NextEarly()
	if !ok {
		check, ok = planner.Next(w.now)
	}
	if !ok {
		return
	}
	w.checking = true
	w.pending = append(w.pending, func() {
		w.checking = false
		if w.random.IntN(2) == 0 {
			planner.Postpone(check)
			return
		}
		if check.Submission != nil {
			planner.Hold(check, sample.Early{})
			return
		}
		w.review(check.Jobs[len(check.Jobs)-1])
		planner.Done(check, w.review(check.Jobs[0]), w.now)
	})
}

func (w *sampledWorld) step() {
	w.now += 200 * time.Millisecond
	switch luck := w.random.IntN(200); {
	case w.state.Phase > pipeline.Completed && luck < 100:
		w.do(story.Command(0, &eventv1.ResumePipeline{Resumptions: w.state.Resumptions, MaxFailures: w.state.MaxFailures}))
	case luck == 0:
		w.pending = nil
		w.planner = nil
		w.checking = false
		w.react(nil)
	case luck == 1:
		w.do(story.Command(0, &eventv1.CancelPipeline{}))
	case luck == 2:
		w.caught = append(w.caught, workerKey(byte(w.random.IntN(modelWorkers))))
	case luck < 6:
		w.review(slices.Sorted(maps.Keys(w.jobs))[w.random.IntN(len(w.jobs))])
	case len(w.pending) > 0:
		i := w.random.IntN(len(w.pending))
		next := w.pending[i]
		w.pending = slices.Delete(w.pending, i, i+1)
		next()
	}
	w.plan()
}

func (w *sampledWorld) run() {
	inputs := make([]*eventv1.BlobRef, 1+w.random.IntN(20))
	for i := range inputs {
		inputs[i] = ref(uint32(i))
	}
	p := resumable(uint32(len(inputs)), slices.Repeat([]*eventv1.StageSpec{stage(each)}, 1+w.random.IntN(3))...)
	p.Manifest = w.manifest(inputs)
	p.Sample = &eventv1.SampleSpec{MaxWrongPerMillion: w.random.Uint32N(4) / 3, CoversOmissions: w.random.IntN(4) > 0}
	p.MaxFailures = w.random.Uint32N(2) * 3
	w.do(story.Command(0, &eventv1.SubmitPipeline{Spec: p}))
	w.finish(p, len(inputs))
	w.caught = append(w.caught, workerKey(0))
	if _, involved := w.state.Suspects(w.caught); len(involved) > 0 && !w.state.Tainted {
		w.do(story.Command(0, &eventv1.ResumePipeline{Resumptions: w.state.Resumptions, Distrusted: involved}))
	}
	w.finish(p, len(inputs))
}

// finish runs the pipeline until it has completed, and checks its outputs.
func (w *sampledWorld) finish(p *eventv1.PipelineSpec, inputs int) {
	for steps := 0; w.state.Phase != pipeline.Completed; steps++ {
		if w.state.Tainted {
			return
		}
		if steps > 20_000 {
			w.t.Fatalf("the pipeline is still %v in stage %d", w.state.Phase, w.state.Stage)
		}
		w.step()
	}
	outputs := w.state.Outputs()
	if len(outputs)+int(w.state.Failures) != inputs {
		w.t.Errorf("%d inputs gave %d outputs and %d failures", inputs, len(outputs), w.state.Failures)
	}
	if p.Sample.CoversOmissions && p.Sample.MaxWrongPerMillion > 0 && w.state.Failures > 0 {
		w.t.Errorf("a bound allowed %d false failures", w.state.Failures)
	}
	for i, output := range outputs {
		for _, liar := range w.liars[string(output.Sha256)] {
			caught := slices.ContainsFunc(w.caught, func(key []byte) bool { return bytes.Equal(key, workerKey(liar)) })
			if caught || p.Sample.MaxWrongPerMillion > 0 {
				w.t.Errorf("output %d derives from a lie of worker %d (caught: %t)", i, liar, caught)
			}
		}
	}
}

func TestNoLieOfACaughtWorkerReachesTheOutput(t *testing.T) {
	seen := map[string]int{}
	for seed := range soaktest.Size[uint64](100, 300, 20_000) {
		random := rand.New(rand.NewPCG(seed, 0))
		ok := t.Run(fmt.Sprint("seed-", seed), func(t *testing.T) {
			w := &sampledWorld{
				t: t, random: random, state: pipeline.State{ID: id}, seen: seen, dishonest: byte(random.IntN(modelWorkers + 1)),
				manifests: map[string][]*eventv1.BlobRef{}, jobs: map[string]*modelJob{}, liars: map[string][]byte{},
			}
			w.run()
		})
		if !ok {
			return
		}
	}
	if seen["PipelineRewound"] < 10 || seen["PipelineCompleted"] < seen["PipelineSubmitted"]*9/10 {
		t.Errorf("too few runs were rewound or have completed: %v", seen)
	}
}
