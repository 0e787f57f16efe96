package declare

import eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"

// Content lists stored bytes that a fact refers to. References may be nil or malformed, and are then ignored.
type Content struct {
	Blobs    []*eventv1.BlobRef // A size of 0 may mean that the size is unknown.
	Manifest *eventv1.BlobRef   // a ChunkManifest, whose chunks are used too
}

// ContentOfSpec returns the blobs that a job needs. Its input is the first.
func ContentOfSpec(spec *eventv1.JobSpec) []*eventv1.BlobRef {
	blobs := []*eventv1.BlobRef{spec.GetInput(), {Sha256: spec.GetModule()}, spec.GetProof().GetVerificationKey()}
	return append(blobs, spec.GetShared()...)
}

// Secrets points to the fields of one message that package secrecy redacts.
type Secrets struct {
	// Output and Proof are a replica's result, which another replica could copy while the job is undecided.
	Output **eventv1.BlobRef
	Proof  *[]byte
	// Spec may hold the expected answer of a ringer.
	Spec **eventv1.JobSpec
	// Diagnosis holds a program's standard error, which is the tenant's content.
	Diagnosis *eventv1.Diagnosis
	// TokenHash is the hash of a secret that a person may have chosen, and that could be guessed from it.
	TokenHash *[]byte
}
