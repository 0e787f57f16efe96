package ringer

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/job"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A ringer must describe the same computation as the original; otherwise an honest worker would be
// judged wrong.
func TestRingerCopiesWholeSpec(t *testing.T) {
	spec := &eventv1.JobSpec{
		Module: []byte("module"), Input: &eventv1.BlobRef{Size: 1}, Shared: []*eventv1.BlobRef{{Size: 2}, {Size: 3}}, FuelLimit: 4,
		Output: &eventv1.OutputSpec{MaxBytes: 5}, MinTier: 2, MinMemoryBytes: 6, Priority: 7, Proof: &eventv1.ProofSpec{System: 1},
	}
	got, _ := specOf(&job.State{Spec: spec, Verdict: &eventv1.TaskVerified{Checksum: []byte("known")}})
	want := proto.CloneOf(spec)
	want.Kind, want.KnownChecksum = eventv1.JobKind_JOB_KIND_LITE_TEST, []byte("known")
	if !proto.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}
