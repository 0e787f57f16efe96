package readmodel

import (
	"testing"

	"github.com/shardy-network/orchestrator/actors/segment"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func TestSegmentsAreNotChunks(t *testing.T) {
	t.Parallel()
	w := newWorld(nil)
	w.write("pipeline-p", &eventv1.PipelineSubmitted{Spec: &eventv1.PipelineSpec{Stages: []*eventv1.StageSpec{{}}}})
	w.write("pipeline-p", &eventv1.StageStarted{Chunks: 3})
	for chunk, id := range []string{"running", "large", "waiting"} {
		spec := chunkSpec(id)
		spec.Chunk = uint32(chunk)
		spec.Resumption = 1
		spec.SegmentFuel = 10
		spec.FuelLimit = 100
		w.write("job-"+id, &eventv1.JobSubmitted{Spec: spec})
	}
	part := chunkSpec("state")
	part.Resumption = 1
	part.Segment = &eventv1.SegmentOf{Job: "running"}
	w.writeVerified("first", part)
	w.write("job-second", &eventv1.JobSubmitted{Spec: part})
	w.write("job-second", &eventv1.JobDeadLettered{})
	w.write("job-running", &eventv1.SegmentsRecorded{Length: 2, Segments: []*eventv1.Segment{{End: segment.State, Used: 20}}})
	w.write("job-running", &eventv1.SegmentsDropped{Length: 1, Used: 10})
	w.write("job-running", &eventv1.SegmentsRecorded{Length: 1, Segments: []*eventv1.Segment{{End: segment.Undecided}}})
	w.write("job-large", &eventv1.SegmentsRecorded{Length: 1, Segments: []*eventv1.Segment{{End: segment.TooLarge}}})
	w.write("job-large", &eventv1.TaskVerified{Segmented: true, Fuel: 70})

	inEveryLayout(t, w, 0, func(t *testing.T, m *Model) {
		wantVerdicts(t, m, []string{"state", "large"}, "", "large")
		if chunks, err := m.Chunks(t.Context(), "p", 0, 0, 1); err != nil || chunks[0].Job != "running" {
			t.Errorf("the first chunk is %v, %v", chunks, err)
		}
		if n, err := m.CountJobs(t.Context(), JobQuery{Pipeline: "p"}); err != nil || len(n) != 2 || n[open] != 2 || n[verified] != 1 {
			t.Errorf("the pipeline has the jobs %v, %v", n, err)
		}
		if letters, _, err := m.DeadLetters(t.Context(), DeadLetterQuery{}); err != nil || len(letters) > 0 {
			t.Errorf("the dead letters are %v, %v", letters, err)
		}
		for long, fuel := range map[LongChunks]uint64{Advanced: 10, Warned: 70} {
			rows, _, err := m.Jobs(t.Context(), JobQuery{Pipeline: "p", Long: long})
			if err != nil || len(rows) != 1 || rows[0].Progress.Fuel != fuel {
				t.Errorf("selection %d has %v, %v; want one job with %d fuel", long, rows, err, fuel)
			}
		}
	})
}
