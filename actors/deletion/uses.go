package deletion

import (
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// UsingTypes returns the types of the facts for which Uses can return content.
func UsingTypes() []string {
	return []string{
		"JobSubmitted", "ResultReturned", "RefereeDecided", "PipelineSubmitted", "PipelineResumed", "StageStarted", "ChunksAdded",
		"JobsSettled", "ModuleAdmitted", "ContentClaimed",
	}
}

// Uses returns the content that a fact of the given stream begins to use: some blobs, of which a
// job's input is the first, and a manifest, if any, whose chunks it uses too. A size of 0 may mean
// that the size is unknown.
//
// Every other reference in the log repeats one of these, for the same job or pipeline. For example,
// the job of a chunk takes its module and its input from its pipeline.
func Uses(stream string, fact events.Fact) (blobs []*eventv1.BlobRef, manifest *eventv1.BlobRef) {
	switch f := fact.(type) {
	case *eventv1.JobSubmitted:
		if f.Spec.GetPipeline() == "" || f.Spec.Replaces != "" {
			blobs = ofSpec(nil, f.Spec)
		}
	case *eventv1.ResultReturned:
		blobs = []*eventv1.BlobRef{f.Output, {Sha256: f.Proof}}
	case *eventv1.RefereeDecided:
		blobs = []*eventv1.BlobRef{f.Output}
	case *eventv1.PipelineSubmitted:
		for _, stage := range f.Spec.GetStages() {
			blobs = ofSpec(blobs, stage.GetTemplate())
		}
	case *eventv1.PipelineResumed:
		blobs = ofSpec(nil, f.Template)
	case *eventv1.StageStarted:
		manifest = f.Manifest
	case *eventv1.ChunksAdded:
		manifest = f.Part.GetManifest()
	case *eventv1.JobsSettled:
		// A job that is deleted or a dead letter does not record the referee's output, so only its pipeline has that.
		for _, j := range f.Jobs {
			if j.GetCorrected() && j.GetChecked() {
				blobs = append(blobs, j.Output)
			}
		}
	case *eventv1.ModuleAdmitted:
		blobs = []*eventv1.BlobRef{{Sha256: f.Name, Size: f.Size}, f.Source}
	case *eventv1.ContentClaimed:
		sum, _ := hex.DecodeString(strings.TrimPrefix(stream, actors.ContentType+"-")) // A malformed hash is dropped below.
		blobs = []*eventv1.BlobRef{{Sha256: sum, Size: f.Size}}
	}
	if isMalformed(manifest) {
		manifest = nil
	}
	return slices.DeleteFunc(blobs, isMalformed), manifest
}

func ofSpec(blobs []*eventv1.BlobRef, spec *eventv1.JobSpec) []*eventv1.BlobRef {
	blobs = append(blobs, spec.GetInput(), &eventv1.BlobRef{Sha256: spec.GetModule()}, spec.GetProof().GetVerificationKey())
	return append(blobs, spec.GetShared()...)
}

func isMalformed(ref *eventv1.BlobRef) bool { return len(ref.GetSha256()) != sha256.Size }
