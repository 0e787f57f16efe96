package dashboard

import (
	"net/http"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func TestPagesExplainTheChecks(t *testing.T) {
	t.Parallel()
	s := newFixture(t, nil)
	id := events.DeriveEntityID([]byte("sampled"))
	at := actors.PipelineAddress(id)
	recomputed := events.DeriveEntityID([]byte("recomputed"))
	compute := func(job, output string, recomputation uint32) {
		spec := &eventv1.JobSpec{Pipeline: id, Sampling: eventv1.Sampling_SAMPLING_BOUNDED, Recomputation: recomputation}
		verdict := &eventv1.TaskVerified{Basis: eventv1.VerdictBasis_VERDICT_BASIS_SINGLE, Output: s.sim.put([]byte(output))}
		s.sim.appendFacts(t, actors.JobAddress(job), &eventv1.JobSubmitted{Spec: spec}, verdict)
		s.sim.appendFacts(t, at, &eventv1.JobsSettled{Jobs: []*eventv1.SettledJob{{Job: job, Verified: true, Output: verdict.Output, Corrected: recomputation > 0}}})
	}
	spec := &eventv1.PipelineSpec{Stages: []*eventv1.StageSpec{{}}, Sample: &eventv1.SampleSpec{MaxWrongPerMillion: 500}}
	s.sim.appendFacts(t, at, &eventv1.PipelineSubmitted{Spec: spec}, &eventv1.StageStarted{Chunks: 1})
	compute(chunkJob(id, 0, 0), "wrong", 0)
	s.sim.appendFacts(t, at, &eventv1.WorkersDistrusted{Workers: [][]byte{s.sim.key(0)}})
	s.waitForModel()
	s.expectPage(linkPipeline(id), "may still be replaced", "waiting for the checks", "Requested bound", linkWorker(s.sim.key(0)))

	compute(recomputed, "right", 1)
	s.sim.appendFacts(t, actors.JobAddress(recomputed), &eventv1.RefereeRequested{Again: true, Sample: id},
		&eventv1.RefereeDecided{Again: true, Confirms: true, Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_DECIDED})
	s.sim.appendFacts(t, at, &eventv1.SampleClosed{Report: &eventv1.SampleReport{Chunks: 1, Sampled: 1}}, &eventv1.PipelineCompleted{})
	s.expectText(linkPipeline(id), "Checked 1 of 1 chunk")
	s.expectText(linkJob(recomputed), "computes its chunk again", "The referee confirmed the result", "has established its bound")
	s.expectPage(linkJob(chunkJob(id, 0, 0)), "takes this chunk from another job", linkJob(recomputed))
	if got := s.get(linkPipeline(id) + "/output").body; got != "right" {
		t.Errorf("the download has %q", got)
	}
}

func TestJobPageExplainsCheckOfFailure(t *testing.T) {
	t.Parallel()
	s := newFixture(t, nil)
	at := actors.JobAddress(events.DeriveEntityID([]byte("fails")))
	s.sim.appendFacts(t, at, &eventv1.JobSubmitted{Spec: s.sim.spec()}, &eventv1.RefereeRequested{Failure: true})
	s.expectText(linkJob(at.ID), "agreed that the module fails")
	s.sim.appendFacts(t, at, &eventv1.RefereeDecided{Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_NO_BUDGET})
	s.expectText(linkJob(at.ID), "so the votes stand")
}

func TestDownloadDoesNotOmitPrunedJobs(t *testing.T) {
	t.Parallel()
	s := newFixture(t, nil)
	at := actors.PipelineAddress(events.DeriveEntityID([]byte("pruned")))
	s.sim.appendFacts(t, at, &eventv1.PipelineSubmitted{Spec: &eventv1.PipelineSpec{Stages: []*eventv1.StageSpec{{}}}}, &eventv1.StageStarted{Chunks: 1},
		&eventv1.JobsSettled{Jobs: []*eventv1.SettledJob{{Verified: true}}}, &eventv1.PipelineCompleted{})
	s.expectText(linkPipeline(at.ID), "rests on votes alone")
	if got := s.get(linkPipeline(at.ID) + "/output").status; got != http.StatusNotFound {
		t.Errorf("the download has the status %d", got)
	}
}
