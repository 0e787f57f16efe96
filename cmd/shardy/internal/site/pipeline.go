package site

import (
	"github.com/shardy-network/orchestrator/cmd/shardy/examples"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// SubmitProgram submits an example program as a pipeline and returns the pipeline's ID.
func (s *Site) SubmitProgram(p examples.Program) string {
	s.Helper()
	chunks := p.Chunks()
	canary := chunks[0]
	if len(canary) > 64<<10 {
		canary = nil
	}
	module := s.AdmitModule(p.Module(), canary)
	req := &operatorv1.SubmitPipelineRequest{Spec: &eventv1.PipelineSpec{
		Name: p.Module(), NoReuse: true,
		Stages: []*eventv1.StageSpec{{Name: "only", Template: &eventv1.JobSpec{
			Module: module, FuelLimit: p.Fuel(), MinTier: 1, Output: &eventv1.OutputSpec{MaxBytes: 1 << 20},
		}}},
	}}
	for _, c := range chunks {
		res, err := s.Modules.PutBlob(s.Context(), &operatorv1.PutBlobRequest{Data: c})
		s.Must(err)
		req.Chunks = append(req.Chunks, res.Ref)
	}
	res, err := s.Pipelines.SubmitPipeline(s.Context(), req)
	s.Must(err)
	return res.Id
}

// AwaitPipeline waits until the pipeline completes. It stops the test if any pipeline fails.
func (s *Site) AwaitPipeline(pipeline string) {
	s.Helper()
	s.AwaitEvent("the pipeline is complete", 0, []string{"PipelineCompleted", "PipelineFailed"}, func(e *Event) bool {
		if f, ok := e.Fact.(*eventv1.PipelineFailed); ok {
			s.Fatalf("the pipeline failed: %v", f)
		}
		return e.Stream == "pipeline-"+pipeline
	})
}

// PipelineOutput downloads the output of a completed pipeline.
func (s *Site) PipelineOutput(pipeline string) []byte {
	s.Helper()
	stream, err := s.Pipelines.DownloadOutput(s.Context(), &operatorv1.DownloadOutputRequest{Id: pipeline})
	s.Must(err)
	defer stream.Close()
	var all []byte
	for stream.Receive() {
		all = append(all, stream.Msg().Data...)
	}
	s.Must(stream.Err())
	return all
}

// Assemble splits a pipeline's output into the outputs of the program's chunks and combines them
// into the program's final output.
func (s *Site) Assemble(p examples.Program, data []byte) []byte {
	s.Helper()
	var pieces [][]byte
	for _, n := range p.OutputSizes() {
		if n > len(data) {
			s.Fatalf("the output is truncated in chunk %d", len(pieces))
		}
		pieces, data = append(pieces, data[:n]), data[n:]
	}
	all, err := p.Assemble(pieces)
	s.Must(err)
	return all
}

// Reference returns the known digest of the program's output, at its quick or full size.
func (s *Site) Reference(p examples.Program, quick bool) [32]byte {
	s.Helper()
	sum, err := examples.Reference(p.Module(), quick)
	s.Must(err)
	return sum
}
