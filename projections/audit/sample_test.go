package audit_test

import (
	"cmp"
	"encoding/hex"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/actors/verification/sample"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/projections/audit"
	"github.com/shardy-network/orchestrator/projections/audit/audittest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A sampledRun is a pipeline whose jobs are verified, and whose commands the test supplies.
type sampledRun struct {
	*audittest.World
	id    string
	key   sample.Key
	order []uint32 // the chunks in the order of the draw
}

func newSampledRun(t *testing.T) *sampledRun {
	const chunks = 8
	r := &sampledRun{World: audittest.New(t), id: events.DeriveEntityID([]byte("sampled")), key: sample.Key{1}}
	template := r.Spec()
	template.Input = nil
	template.Tenant = ""
	r.tell(&eventv1.Command{Kind: &eventv1.Command_SubmitPipeline{SubmitPipeline: &eventv1.SubmitPipeline{Spec: &eventv1.PipelineSpec{
		Tenant: "acme", Manifest: r.Blob([]byte("manifest")), Chunks: chunks, PrefixedJobs: true, Sample: &eventv1.SampleSpec{},
		Stages: []*eventv1.StageSpec{{Template: template, Policy: audittest.Rules(true)}},
	}}}})
	r.tell(&eventv1.Command{Kind: &eventv1.Command_DrawSample{DrawSample: &eventv1.DrawSample{Draw: 1, Commitment: r.key.Commitment()}}})
	for n := range uint32(chunks) {
		spec := r.Spec()
		spec.Pipeline = r.id
		spec.Chunk = n
		spec.Sampling = eventv1.Sampling_SAMPLING_TIMED
		r.Do(r.job(n), &eventv1.Command{Kind: &eventv1.Command_SubmitJob{SubmitJob: &eventv1.SubmitJob{Spec: spec, Policy: audittest.Rules(true)}}})
		r.order = append(r.order, n)
	}
	r.Work()
	slices.SortFunc(r.order, func(a, b uint32) int { return cmp.Compare(r.key.Rank(a), r.key.Rank(b)) })
	return r
}

func (r *sampledRun) tell(c *eventv1.Command) { r.Do(actors.PipelineAddress(r.id), c) }

func (r *sampledRun) job(n uint32) actors.Address {
	return actors.JobAddress(pipeline.ChunkJobID(r.id, true, 0, n))
}

func (r *sampledRun) output(n uint32) *eventv1.BlobRef {
	return r.Blob([]byte("out of " + r.job(n).ID))
}

func (r *sampledRun) settle() {
	c := new(eventv1.SettleJobs)
	for _, report := range r.Reports {
		c.Jobs = append(c.Jobs, report.Job)
	}
	r.Reports = nil
	r.tell(&eventv1.Command{Kind: &eventv1.Command_SettleJobs{SettleJobs: c}})
}

func (r *sampledRun) review(n uint32, output *eventv1.BlobRef) {
	r.Do(r.job(n), &eventv1.Command{Kind: &eventv1.Command_ReviewJob{ReviewJob: &eventv1.ReviewJob{Sample: r.id, Ruling: &eventv1.RecordReferee{
		Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_DECIDED, Status: eventv1.ResultStatus_RESULT_STATUS_OK, Output: output, Fuel: 500,
	}}}})
}

// claim tells the pipeline that the referee has confirmed a chunk.
func (r *sampledRun) claim(n uint32) {
	checks := []*eventv1.ChunkCheck{{Chunk: n, Job: r.job(n).ID, Output: r.output(n)}}
	r.tell(&eventv1.Command{Kind: &eventv1.Command_RecordChecks{RecordChecks: &eventv1.RecordChecks{Checks: checks}}})
}

func (r *sampledRun) deleteJob(n uint32) {
	deleted := &eventv1.ContentDeleted{Deletion: r.id, By: "ann"}
	r.Do(r.job(n), &eventv1.Command{Kind: &eventv1.Command_DeleteContent{DeleteContent: &eventv1.DeleteContent{Deleted: deleted}}})
}

// complete checks the first three chunks of the draw and the fifth, and closes the sample.
func (r *sampledRun) complete() {
	r.settle()
	for _, rank := range []int{0, 1, 2, 4} {
		n := r.order[rank]
		r.review(n, r.output(n))
		r.claim(n)
	}
	r.tell(&eventv1.Command{Kind: &eventv1.Command_CloseSample{CloseSample: &eventv1.CloseSample{Key: r.key[:]}}})
}

func explainPipeline(t *testing.T, log audit.Streams, id string) *audit.PipelineStory {
	t.Helper()
	story, err := audit.ExplainPipeline(t.Context(), log, id)
	if err != nil {
		t.Fatal(err)
	}
	return story
}

func TestAuditGivesPipelineStatement(t *testing.T) {
	r := newSampledRun(t)
	if s := explainPipeline(t, r.Log, r.id); s.MaxWrongPerMillion != sample.Unbounded || s.Draws[0].Key != "" {
		t.Errorf("running pipeline: %+v", s)
	}
	r.deleteJob(r.order[0])
	r.complete()
	story := explainPipeline(t, r.Log, r.id)
	want := audit.SampleEvidence{Pipelines: 1, Draws: 1, Outcomes: 8, Checks: 3, Unrecorded: 1}
	text := strings.Join(story.Lines(), "\n")
	if !story.Verified || story.Evidence != want || !strings.Contains(text, "checked 3 of 8 chunks at random") || !strings.Contains(text, hex.EncodeToString(r.key[:])) {
		t.Errorf("story:\n%s", text)
	}
	report := replay(t, r.Log, audit.Options{})
	if !report.Clean() || report.Evidence.Samples != want || !slices.Equal(report.Statements, []audit.PipelineStatement{story.PipelineStatement}) {
		t.Errorf("report: %+v", report)
	}
	if lines := audit.Tell(explain(t, r.World, r.job(r.order[1]).ID)); !slices.Contains(lines, "The referee has since confirmed this result.") {
		t.Errorf("the story of a checked job: %q", lines)
	}
	if _, err := audit.ExplainPipeline(t.Context(), r.Log, r.job(0).ID); !errors.Is(err, events.ErrNotFound) {
		t.Errorf("unknown pipeline: %v", err)
	}
}

// The pipeline's rules accept all these commands, so only a comparison with the jobs finds them.
func TestAuditFindsFalseClaimsOfPipeline(t *testing.T) {
	for name, forge := range map[string]func(*sampledRun){
		"omitted voter":      func(r *sampledRun) { r.Reports[0].Job.Voters = r.Reports[0].Job.Voters[:8] },
		"other output":       func(r *sampledRun) { r.Reports[0].Job.Output = r.output(5) },
		"settled as checked": func(r *sampledRun) { r.Reports[0].Job.Checked = true },
		"check without a run": func(r *sampledRun) {
			r.settle()
			r.claim(0)
		},
		"check without a run, and a later deletion": func(r *sampledRun) {
			r.settle()
			r.claim(0)
			r.deleteJob(0)
		},
		"refutation recorded as a confirmation": func(r *sampledRun) {
			r.settle()
			r.review(0, r.output(5))
			r.claim(0)
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newSampledRun(t)
			forge(r)
			r.settle()
			found := replay(t, r.Log, audit.Options{}).Found
			if len(found) != 1 || found[0].Kind != audit.Sample {
				t.Errorf("the replay found %v", found)
			}
			if story := explainPipeline(t, r.Log, r.id); story.Verified || !slices.Equal(story.Found, found) {
				t.Errorf("story: %+v", story)
			}
		})
	}
}

func TestAuditRepeatsSampleDraw(t *testing.T) {
	r := newSampledRun(t)
	r.complete()
	for kind, forge := range map[audit.Kind]func(*events.Record){
		audit.Field: func(closed *events.Record) { // The fourth check is not next in the order of the draw.
			editFact(t, closed, func(f *eventv1.SampleClosed) { f.Report.Sampled = 4 })
		},
		audit.Count: func(closed *events.Record) {
			editEnvelope(t, closed, func(e *eventv1.Envelope) { e.Command.GetCloseSample().Key[0]++ })
		},
	} {
		all := r.Records()
		forge(&all[indexOfType(t, all, "SampleClosed", 0)])
		story := explainPipeline(t, audittest.Forged{All: all}, r.id)
		if story.Verified || !slices.ContainsFunc(story.Found, func(d audit.Divergence) bool { return d.Kind == kind }) {
			t.Errorf("found %v, want a divergence of the kind %s", story.Found, kind)
		}
	}
}
