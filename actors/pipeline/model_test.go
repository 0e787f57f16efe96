package pipeline_test

import (
	"fmt"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/assignment"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/actors/story"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/soaktest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// simulation runs a pipeline together with its jobs and acts as their host. It batches the jobs'
// reports to the pipeline, reorders them, and loses them in a crash.
type simulation struct {
	t       *rapid.T
	scene   *story.Scene
	jobs    []string // every job that was ever submitted
	applied int      // number of the scene's effects that have been applied
	pending map[uint32][]*eventv1.SettledJob
	edits   int
	known   map[string]replayed
}

type replayed struct {
	facts int
	state job.State
}

func newSimulation(t *rapid.T, p *eventv1.PipelineSpec) *simulation {
	g := &simulation{
		t: t, scene: story.NewScene(t, &job.EntityType, &assignment.EntityType, &pipeline.EntityType),
		pending: map[uint32][]*eventv1.SettledJob{}, known: map[string]replayed{},
	}
	if err := g.do(actors.PipelineAddress(id), &eventv1.SubmitPipeline{Spec: p}); err != nil {
		t.Fatal(err)
	}
	return g
}

func (g *simulation) do(to actors.Address, cmd proto.Message) error {
	_, err := g.scene.Do(to, cmd)
	g.applyEffects()
	return err
}

func (g *simulation) applyEffects() {
	for g.applied < len(g.scene.Effects) {
		e := g.scene.Effects[g.applied]
		g.applied++
		switch x := e.(type) {
		case actors.SubmitChunks:
			for i := x.From; i < x.To; i++ {
				s := proto.CloneOf(x.Work.Template)
				s.Input, s.Pipeline, s.Stage, s.Chunk, s.Resumption = ref(i), x.Pipeline, x.Stage, i, x.Resumption
				own := pipeline.ResumedJobID(id, x.Spec.PrefixedJobs, x.Resumption, x.Stage, i)
				if !x.Reuse || x.MayExist && slices.Contains(g.jobs, own) || !g.reuse(&eventv1.ReuseVerdict{Spec: s, Policy: x.Work.Policy}) {
					g.submit(own, &eventv1.SubmitJob{Spec: s, Policy: x.Work.Policy})
				}
			}
		case actors.CancelChunks:
			for i := x.From; i < x.To; i++ {
				_, _ = g.scene.Do(actors.JobAddress(pipeline.ResumedJobID(id, x.Prefixed, x.Resumption, x.Stage, i)), &eventv1.CancelJob{By: "pipeline"})
			}
		case actors.DiscardJobs:
			for _, retried := range x.Jobs {
				_, _ = g.scene.Do(actors.JobAddress(retried), &eventv1.DiscardJob{By: x.By, Reason: x.Reason})
			}
		case actors.GatherStage:
			_, _ = g.scene.Do(actors.PipelineAddress(id), &eventv1.StartStage{
				Stage: x.Stage, Manifest: ref(x.Stage), Chunks: uint32(len(x.Outputs)),
			})
		case actors.SettleChunk:
			g.pending[x.Stage] = append(g.pending[x.Stage], x.Job)
		}
	}
}

// reuse asks every job for its verdict, as if the index had proposed it, until one agrees.
func (g *simulation) reuse(cmd *eventv1.ReuseVerdict) bool {
	return slices.ContainsFunc(g.jobs, func(other string) bool {
		_, err := g.scene.Do(actors.JobAddress(other), cmd)
		return err == nil
	})
}

func (g *simulation) submit(jobID string, cmd *eventv1.SubmitJob) {
	if !slices.Contains(g.jobs, jobID) {
		g.jobs = append(g.jobs, jobID)
	}
	if _, err := g.scene.Do(actors.JobAddress(jobID), cmd); err != nil {
		g.t.Fatalf("job %s: %v", jobID, err)
	}
}

// job returns a job's state. It replays the job only if it has new facts.
func (g *simulation) job(jobID string) job.State {
	at := actors.JobAddress(jobID)
	n := len(g.scene.History(at))
	if k, ok := g.known[jobID]; ok && k.facts == n {
		return k.state
	}
	s := g.scene.State(at).(job.State)
	g.known[jobID] = replayed{n, s}
	return s
}

func (g *simulation) pipeline() pipeline.State {
	return g.scene.State(actors.PipelineAddress(id)).(pipeline.State)
}

func (g *simulation) in(phase job.Phase) []string {
	var found []string
	for _, j := range g.jobs {
		if g.job(j).Phase == phase {
			found = append(found, j)
		}
	}
	return found
}

// endJob makes a job succeed or fail. The output is unique to the job and its round.
func (g *simulation) endJob(jobID string, succeed bool) {
	s := g.job(jobID)
	for i := range s.Slots {
		n := s.First + uint32(i)
		var cmd proto.Message = &eventv1.RecordFailure{Slot: n, Reason: eventv1.SlotFailure_SLOT_FAILURE_ATTEMPTS_EXHAUSTED}
		if succeed {
			cmd = &eventv1.RecordReplica{
				Slot: n, Attempt: 1, Worker: slices.Repeat([]byte{byte(i + 1)}, 32), Status: 1, Output: outputOf(jobID, s.Round), Fuel: 5,
			}
		}
		if err := g.do(actors.JobAddress(jobID), cmd); err != nil {
			g.t.Fatalf("%s: %v", jobID, err)
		}
	}
}

func outputOf(jobID string, round uint32) *eventv1.BlobRef {
	sum := make([]byte, 32)
	copy(sum, fmt.Sprint(jobID, "-", round))
	return &eventv1.BlobRef{Sha256: sum, Size: 1}
}

// edit submits the replacement of a dead letter and then discards the dead letter. If cutShort is
// true, it simulates a crash between the two steps.
func (g *simulation) edit(jobID string, cutShort bool) {
	s := g.job(jobID)
	g.edits++
	replacement := events.DeriveEntityID([]byte(jobID), []byte{byte(g.edits)})
	next := proto.CloneOf(s.Spec)
	next.Replaces, next.ReplacedRound, next.FuelLimit = jobID, s.Round, s.Spec.FuelLimit+1
	g.submit(replacement, &eventv1.SubmitJob{Spec: next, Policy: s.Policy})
	g.applyEffects()
	if !cutShort {
		_ = g.do(actors.JobAddress(jobID), &eventv1.DiscardJob{ReplacedBy: replacement, Round: s.Round})
	}
}

// deliver sends all or some of the pending reports to the pipeline, in random order.
func (g *simulation) deliver(all bool) {
	for stage := range uint32(3) {
		reports := g.pending[stage]
		if len(reports) == 0 {
			continue
		}
		reports = rapid.Permutation(reports).Draw(g.t, "order")
		n := len(reports)
		if !all {
			n = rapid.IntRange(0, n).Draw(g.t, "told")
		}
		g.pending[stage] = slices.Clone(reports[n:])
		if n > 0 {
			if err := g.do(actors.PipelineAddress(id), &eventv1.SettleJobs{Stage: stage, Jobs: reports[:n]}); err != nil {
				g.t.Fatal(err)
			}
		}
	}
}

// crash discards everything but the log, then reloads the open entities as the host would.
func (g *simulation) crash() {
	g.scene.Crash()
	g.pending = map[uint32][]*eventv1.SettledJob{}
	for _, j := range g.in(job.Open) {
		_ = g.do(actors.JobAddress(j), &eventv1.ReopenJob{})
	}
	_ = g.do(actors.PipelineAddress(id), &eventv1.ReopenPipeline{})
}

func (g *simulation) step() {
	open, dead := g.in(job.Open), g.in(job.DeadLettered)
	switch n := rapid.IntRange(0, 12).Draw(g.t, "step"); {
	case n == 0:
		g.crash()
	case n < 3:
		g.deliver(false)
	case n < 7 && len(open) > 0:
		g.endJob(rapid.SampledFrom(open).Draw(g.t, "job"), rapid.IntRange(0, 2).Draw(g.t, "well") == 0)
	case n < 10 && len(dead) > 0:
		_ = g.do(actors.JobAddress(rapid.SampledFrom(dead).Draw(g.t, "letter")), &eventv1.RequeueJob{By: "op", Reason: "again"})
	case n < 12 && len(dead) > 0:
		g.edit(rapid.SampledFrom(dead).Draw(g.t, "letter"), rapid.Bool().Draw(g.t, "cut short"))
	case len(dead) > 0:
		_ = g.do(actors.JobAddress(rapid.SampledFrom(dead).Draw(g.t, "letter")), &eventv1.DiscardJob{By: "op", Reason: "enough"})
	}
}

// TestRequeuedAndEditedJobsSettleTheirChunks requeues, edits and discards jobs in random order,
// while reports are reordered and lost in crashes. Every stage must end with the outputs of the
// jobs that claim its chunks, and no job may remain open after the pipeline has ended.
func TestRequeuedAndEditedJobsSettleTheirChunks(t *testing.T) {
	soaktest.SkipShort(t)
	filled := 0
	property := func(rt *rapid.T) {
		p := spec(rapid.Uint32Range(1, 4).Draw(rt, "chunks"))
		for range rapid.IntRange(1, 2).Draw(rt, "stages") {
			s := stage(each)
			s.Policy.Redundancy, s.Policy.Margin = 1, 1
			p.Stages = append(p.Stages, s)
		}
		p.MaxFailures = rapid.Uint32Range(0, 10).Draw(rt, "tolerated")
		g := newSimulation(rt, p)
		for range rapid.IntRange(0, 30).Draw(rt, "steps") {
			g.step()
		}
		g.finish()
		filled += g.checkOutcome()
	}
	// A small batch of cases may by chance replace no dead letter with a verified job, so further
	// batches are run until one does.
	for i := 0; i < 4 && filled == 0; i++ {
		rapid.Check(t, property)
	}
	if filled == 0 {
		t.Error("no requeued or edited job filled a hole, so the simulation did not cover that case")
	}
}

// finish runs the pipeline to its end without further requeues or edits.
func (g *simulation) finish() {
	for range 30 {
		for len(g.pending[0])+len(g.pending[1]) > 0 {
			g.deliver(true)
		}
		open := g.in(job.Open)
		g.checkOpenJobs(open)
		if pipeline.Done(g.pipeline()) {
			return
		}
		for i, j := range open {
			if i%2 == 0 && g.job(j).Phase == job.Open {
				g.endJob(j, rapid.IntRange(0, 3).Draw(g.t, "final success") > 0)
			}
		}
		if rapid.IntRange(0, 4).Draw(g.t, "final crash") == 0 {
			g.crash()
		}
	}
	g.t.Fatalf("the pipeline did not end: %s, open jobs %v\n%s", g.pipeline().Phase, g.in(job.Open), g.scene.Transcript())
}

// checkOpenJobs checks the invariants that hold once all reports are delivered. No job is open for
// a pipeline or a stage that has ended, and at most one job is open for each chunk.
func (g *simulation) checkOpenJobs(open []string) {
	s, seen := g.pipeline(), map[uint32]string{}
	for _, j := range open {
		spec := g.job(j).Spec
		if pipeline.Done(s) || spec.Stage != s.Stage {
			g.t.Fatalf("job %s is open for stage %d of a pipeline that is %s in stage %d", j, spec.Stage, s.Phase, s.Stage)
		}
		if other := seen[spec.Chunk]; other != "" {
			g.t.Fatalf("jobs %s and %s are open for chunk %d", j, other, spec.Chunk)
		}
		seen[spec.Chunk] = j
	}
}

// checkOutcome compares the pipeline's results with its jobs. It returns the number of outputs that
// came from requeued or edited jobs.
func (g *simulation) checkOutcome() (filled int) {
	s := g.pipeline()
	failures := uint32(0)
	for chunk := range s.Chunks {
		out := s.Results.Output(chunk)
		if out == nil {
			if s.Results.Settled(chunk) {
				failures++
			}
			continue
		}
		holder := pipeline.JobID(id, s.Stage, chunk)
		if c, ok := s.Reopened[chunk]; ok {
			filled++
			if c.Job != "" {
				holder = c.Job
			}
		}
		j := g.job(holder)
		if j.Phase != job.Verified || !proto.Equal(out, outputOf(holder, j.Round)) {
			g.t.Fatalf("the output of chunk %d does not come from job %s, which is %s", chunk, holder, j.Phase)
		}
	}
	if len(s.Spec.Stages) == 1 && failures != s.Failures {
		g.t.Fatalf("the pipeline counts %d failures, but %d chunks have failed", s.Failures, failures)
	}
	if s.Phase == pipeline.Completed && s.Failures > s.Spec.MaxFailures {
		g.t.Fatalf("completed with %d failures", s.Failures)
	}
	return filled
}
