package dashboard

import (
	"slices"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	pipelines "github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func TestPipelinePageAdvisesOnlyWhatWorks(t *testing.T) {
	t.Parallel()
	s := newFixture(t, func(d *Deps) { d.Actions = &fakeActions{} })
	failed, cancelled := &eventv1.PipelineFailed{}, &eventv1.PipelineCancelled{}
	for name, c := range map[string]struct {
		earlier         bool
		deadlineUs      int64
		then            []events.Fact
		says            string
		resume, partial bool
	}{
		"failed":             {then: []events.Fact{failed}, says: "Continue it", resume: true, partial: true},
		"cancelled":          {then: []events.Fact{cancelled}, says: "Continue it", resume: true, partial: true},
		"earlier release":    {earlier: true, then: []events.Fact{failed}, says: "an earlier release accepted it", partial: true},
		"incomplete":         {deadlineUs: 1, then: []events.Fact{cancelled}, says: "its input is incomplete", partial: true},
		"completed input":    {deadlineUs: 1, then: []events.Fact{&eventv1.ChunksAdded{}, failed}, says: "Continue it", resume: true, partial: true},
		"tainted":            {then: []events.Fact{cancelled, &eventv1.PipelineFailed{Tainted: true}}, says: "later found to be wrong"},
		"running":            {says: "and it can be resumed"},
		"running earlier":    {earlier: true, says: "but it cannot be resumed"},
		"running incomplete": {deadlineUs: 1, says: "only if its input is complete"},
	} {
		id := events.DeriveEntityID([]byte(name))
		s.sim.appendFacts(t, actors.PipelineAddress(id), append([]events.Fact{
			&eventv1.PipelineSubmitted{Spec: &eventv1.PipelineSpec{PrefixedJobs: !c.earlier, Stages: []*eventv1.StageSpec{{}}}},
			&eventv1.StageStarted{Chunks: 2, InputDeadlineUs: c.deadlineUs},
		}, c.then...)...)
		page := s.expectText(linkPipeline(id), c.says)
		if resume, partial := strings.Contains(page, "pipeline resume"), strings.Contains(page, "--partial"); resume != c.resume || partial != c.partial {
			t.Errorf("%s: the page advises resume: %t, and --partial: %t", name, resume, partial)
		}
	}
}

func TestEventLinksFollowResumedAndEditedJobs(t *testing.T) {
	t.Parallel()
	w := newSimulator(t)
	id := events.DeriveEntityID([]byte("resumed"))
	at := actors.PipelineAddress(id)
	compute := func(job string, stage, chunk uint32) {
		w.appendFacts(t, actors.JobAddress(job), &eventv1.JobSubmitted{Spec: &eventv1.JobSpec{Pipeline: id, Stage: stage, Chunk: chunk, Resumption: 1}})
		w.appendFacts(t, actors.JobAddress(job), &eventv1.TaskVerified{})
		w.appendFacts(t, at, &eventv1.JobsSettled{Stage: stage, Jobs: []*eventv1.SettledJob{{Chunk: chunk, Job: job, Verified: true, Output: w.put(nil)}}})
	}
	retried, edited, later := pipelines.ResumedJobID(id, true, 1, 0, 1), events.DeriveEntityID([]byte("edited")), pipelines.ResumedJobID(id, true, 1, 1, 0)
	w.appendFacts(t, at, &eventv1.PipelineSubmitted{Spec: &eventv1.PipelineSpec{PrefixedJobs: true, Stages: []*eventv1.StageSpec{{}, {}}}}, &eventv1.StageStarted{Chunks: 2})
	w.appendFacts(t, at, &eventv1.PipelineCancelled{})
	w.appendFacts(t, at, &eventv1.PipelineResumed{Retries: true})
	compute(retried, 0, 1)
	compute(edited, 0, 0)
	w.appendFacts(t, at, &eventv1.StageStarted{Stage: 1, Chunks: 1})
	compute(later, 1, 0)

	own := w.records(at.Stream())
	ofJob := func(job, typ string) decodedRecord {
		return findRecord(t, w.records(actors.JobAddress(job).Stream()), typ, 0)
	}
	related := func(of decodedRecord) (causes, effects []relatedRecord) {
		near, _, err := logReader{w.log}.readNearby(t.Context(), of)
		if err != nil {
			t.Fatal(err)
		}
		return findRelated(of, near)
	}
	has := func(all []relatedRecord, want decodedRecord) bool {
		return slices.ContainsFunc(all, func(r relatedRecord) bool { return r.Pos == want.Pos })
	}
	for i, link := range []struct{ cause, effect decodedRecord }{
		{findRecord(t, own, "PipelineResumed", 0), ofJob(retried, "JobSubmitted")},
		{findRecord(t, own, "StageStarted", 1), ofJob(later, "JobSubmitted")},
		{ofJob(retried, "TaskVerified"), findRecord(t, own, "JobsSettled", 0)},
		{ofJob(edited, "TaskVerified"), findRecord(t, own, "JobsSettled", 1)},
	} {
		if _, effects := related(link.cause); !has(effects, link.effect) {
			t.Errorf("link %d: %s has the effects %q", i, link.cause.Type, describeRelated(effects))
		}
		if causes, _ := related(link.effect); !has(causes, link.cause) {
			t.Errorf("link %d: %s has the causes %q", i, link.effect.Type, describeRelated(causes))
		}
	}
}
