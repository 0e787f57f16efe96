package pipeline_test

import (
	"testing"

	"github.com/shardy-network/orchestrator/actors/pipeline"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// corrected returns a report that replaces a chunk's wrong output.
func corrected(chunk uint32, output uint32) *eventv1.SettledJob {
	j := verified(chunk)
	j.Output, j.Corrected = ref(output), true
	return j
}

func asCorrection(j *eventv1.SettledJob) *eventv1.SettledJob {
	j.Corrected = true
	return j
}

// TestCorrectionReplacesOutput checks that a correction replaces the wrong output while the stage
// is running, and also in the result of a completed pipeline.
func TestCorrectionReplacesOutput(t *testing.T) {
	s := submitted(t, spec(2, stage(each))).When(settle(0, verified(0))).ThenTypes("JobsSettled")
	s.When(settle(0, corrected(0, 77))).ThenTypes("JobsSettled")
	s.When(settle(0, corrected(0, 77))).Nothing()
	s.When(settle(0, verified(1), corrected(1, 78))).ThenTypes("JobsSettled", "StageCompleted", "PipelineCompleted")
	s.When(settle(0, corrected(0, 79))).ThenTypes("JobsSettled", "StageCompleted", "PipelineCompleted")
	s.When(settle(0, corrected(0, 79))).Nothing()
	st := s.State().(pipeline.State)
	if out := st.Outputs(); st.Settled != 2 || st.Failures != 0 || string(out[0].Sha256) != string(ref(79).Sha256) || string(out[1].Sha256) != string(ref(78).Sha256) {
		t.Errorf("%d settled, %d failures, outputs %v", st.Settled, st.Failures, out)
	}
	s.When(settle(0, asCorrection(dead(1)))).ThenTypes("JobsSettled", "PipelineFailed")
}

// TestCorrectionOfConsumedOutputFailsPipeline checks that the pipeline fails with an explanation if
// a later stage has consumed the wrong output.
func TestCorrectionOfConsumedOutputFailsPipeline(t *testing.T) {
	s := submitted(t, spec(1, stage(each), stage(each))).
		When(settle(0, verified(0))).ThenTypes("JobsSettled", "StageCompleted").
		When(settle(0, corrected(0, 77))).ThenTypes("PipelineFailed")
	if st := s.State().(pipeline.State); st.Detail != "chunk 0 of stage 0 had a wrong output, which was found when it had been used: submit the pipeline again" {
		t.Error(st.Detail)
	}
	s.When(settle(0, corrected(0, 78))).Nothing()
}

func TestWithdrawnVerdictThatArrivesLateIsIgnored(t *testing.T) {
	p := resumable(2, stage(each))
	p.MaxFailures = 1
	s := submitted(t, p).When(settle(0, asCorrection(dead(0)))).ThenTypes("JobsSettled")
	s.When(settle(0, verified(0))).Nothing()
}
