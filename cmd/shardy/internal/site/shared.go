package site

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"slices"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// echo is a WebAssembly module that returns its input.
const echo = "\x00asm\x01\x00\x00\x00" +
	"\x01\x0c\x02\x60\x01\x7f\x01\x7f\x60\x02\x7f\x7f\x01\x7e" + // types: (i32) i32, (i32, i32) i64
	"\x03\x03\x02\x00\x01" + // functions: one of each type
	"\x05\x04\x01\x01\x20\x20" + // memory of 32 pages
	"\x07\x26\x03\x06memory\x02\x00\x0cshardy_alloc\x00\x00\x0ashardy_run\x00\x01" +
	"\x0a\x14\x02\x05\x00\x41\x80\x08\x0b" + // shardy_alloc returns 1024
	"\x0c\x00\x20\x00\xad\x42\x20\x86\x20\x01\xad\x84\x0b" // shardy_run returns ptr<<32 | size

// SharedText returns about 1 MB of compressible data that begins with name.
func SharedText(name string) []byte {
	data := []byte(name)
	for i := range 150_000 {
		data = fmt.Appendln(data, i)
	}
	return data
}

// RunShared runs a job that returns its shared data and its input, in the given pool if any. It checks the
// output, and returns the job.
func (s *Site) RunShared(pool string, shared []byte) *operatorv1.Job {
	s.Helper()
	input := []byte("input")
	module, err := s.Modules.AdmitModule(s.Context(), &operatorv1.AdmitModuleRequest{Module: []byte(echo), Canary: input})
	s.Must(err)
	put, err := s.Modules.PutBlob(s.Context(), &operatorv1.PutBlobRequest{Data: shared})
	s.Must(err)
	spec := &eventv1.JobSpec{Module: module.Module.Name, Shared: []*eventv1.BlobRef{put.Ref}, FuelLimit: 1000, MinTier: 1, Pool: pool}
	res, err := s.Jobs.SubmitJobs(s.Context(), &operatorv1.SubmitJobsRequest{Jobs: []*operatorv1.NewJob{{Spec: spec, Payload: input}}})
	s.Must(err)
	tasks := []*Task{{}}
	s.mustRecordIDs(tasks, res)
	s.AwaitVerified(tasks)
	got, err := s.Jobs.GetJob(s.Context(), &operatorv1.GetJobRequest{Id: tasks[0].ID})
	s.Must(err)
	if want := sha256.Sum256(slices.Concat(shared, input)); !bytes.Equal(got.Job.GetVerdict().GetOutput().GetSha256(), want[:]) {
		s.Errorf("the job has the wrong output: %v", got.Job.GetVerdict())
	}
	return got.Job
}
