package dashboard

import (
	"context"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

func TestPagesShowSegments(t *testing.T) {
	t.Parallel()
	s := newFixture(t, func(d *Deps) {
		d.Explain = func(_ context.Context, job string) ([]string, error) { return []string{"no worker for " + job}, nil }
	})
	id := events.DeriveEntityID([]byte("long"))
	spec := &eventv1.JobSpec{Pipeline: id, SegmentFuel: 12e11, FuelLimit: 36e12, Input: s.sim.put([]byte("in"))}
	chain := segment.Chain{Job: chunkJob(id, 0, 0), Spec: spec, Serial: 1}
	chunk := actors.JobAddress(chain.Job)
	s.sim.appendFacts(t, actors.PipelineAddress(id),
		&eventv1.PipelineSubmitted{Spec: &eventv1.PipelineSpec{Stages: []*eventv1.StageSpec{{}}}}, &eventv1.StageStarted{Chunks: 1})
	s.sim.appendFacts(t, chunk, &eventv1.JobSubmitted{Spec: spec},
		&eventv1.SegmentsRecorded{Length: 1, Segments: []*eventv1.Segment{{End: segment.State, Used: 12e11}}})
	current := chain.NextJob()
	s.sim.appendFacts(t, actors.JobAddress(current), &eventv1.JobSubmitted{Spec: chain.NextSpec(spec.Input), Slots: 2})
	s.waitForModel()
	s.expectPage(linkPipeline(id), "Chunks in progress", "2m0s", "of at most 1h0m0s")
	s.expectPage(linkJob(chain.Job), "in 1 segment", linkJob(current), "no worker for "+current)
	if page := s.expectPage(linkJob(current), "Segment of", linkJob(chain.Job)); strings.Contains(page, "/cancel") {
		t.Error("the page offers to cancel a segment")
	}

	s.sim.appendFacts(t, chunk, &eventv1.SegmentsRecorded{Length: 2, Segments: []*eventv1.Segment{{End: segment.TooLarge, StateBytes: 32 << 20}}})
	s.expectText(linkJob(chain.Job), "32.0 MiB is too large")
	s.expectText(linkPipeline(id), "32.0 MiB is too large", "change less memory")
}

func TestPagesShowReportsAsUnverifiedText(t *testing.T) {
	t.Parallel()
	id := events.DeriveEntityID([]byte("long"))
	job := chunkJob(id, 0, 0)
	s := newFixture(t, func(d *Deps) {
		d.Access = readers
		d.DescribePipeline = func(context.Context, string) (*operatorv1.Pipeline, error) {
			return &operatorv1.Pipeline{Progress: []*operatorv1.ChunkProgress{{Job: job, ReportedFuel: 7e10}}}, nil
		}
		d.TaskReports = func(context.Context, *operatorv1.GetTaskReportsRequest) (*operatorv1.GetTaskReportsResponse, error) {
			return &operatorv1.GetTaskReportsResponse{Reports: []*operatorv1.TaskReport{{Job: job, Fuel: 7e10, Stdout: "<i>secret\u202e\n"}}}, nil
		}
	})
	spec := &eventv1.JobSpec{Pipeline: id, SegmentFuel: 12e11, FuelLimit: 36e12, Input: s.sim.put([]byte("in"))}
	s.sim.appendFacts(t, actors.PipelineAddress(id),
		&eventv1.PipelineSubmitted{Spec: &eventv1.PipelineSpec{Stages: []*eventv1.StageSpec{{Template: spec}}}}, &eventv1.StageStarted{Chunks: 1})
	s.sim.appendFacts(t, actors.JobAddress(job), &eventv1.JobSubmitted{Spec: spec})
	s.waitForModel()
	for _, path := range []string{linkPipeline(id), linkJob(job)} {
		s.login("operator")
		if page := s.expectPage(path, "7s (unverified)", "Latest output", "&lt;i&gt;secret"); strings.Contains(page, "\u202e") {
			t.Errorf("%s has a worker's control character", path)
		}
		s.login("viewer")
		if page := s.expectPage(path, "7s (unverified)"); strings.Contains(page, "secret") {
			t.Errorf("%s shows the output to a viewer", path)
		}
	}
}
