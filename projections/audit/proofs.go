package audit

import (
	"context"
	"errors"

	"github.com/shardy-network/orchestrator/actors/verification/proof"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// proofSystems maps each proof system that a job can require, in addition to the attestation, to
// its verifier.
var proofSystems = map[eventv1.ProofSystem]proof.Verifier{
	eventv1.ProofSystem_PROOF_SYSTEM_FREIVALDS_I8:  proof.FreivaldsI8{},
	eventv1.ProofSystem_PROOF_SYSTEM_GROTH16_BN254: proof.Groth16{},
}

// verifyProof verifies the additional proof of an accepted result, if the necessary blobs are
// available.
func (x *evidenceVerifier) verifyProof(ctx context.Context, r *events.Record, e *jobEvidence, f *eventv1.ResultReturned) error {
	system := e.spec.GetProof().GetSystem()
	if x.blobs == nil || system == eventv1.ProofSystem_PROOF_SYSTEM_UNSPECIFIED || f.GetStatus() != eventv1.ResultStatus_RESULT_STATUS_OK || f.GetMisfit() != 0 {
		return nil
	}
	v, ok := proofSystems[system]
	if !ok {
		x.found.add(r, Proof, "unknown proof system %s", system)
		return nil
	}
	evidence := proof.Evidence{Seed: f.GetProofSeed()}
	for _, part := range []struct {
		what string
		sum  []byte
		to   *[]byte
	}{
		{"input", e.spec.GetInput().GetSha256(), &evidence.Input},
		{"output", f.GetOutput().GetSha256(), &evidence.Output},
		{"proof", f.GetProof(), &evidence.Proof},
		{"verification key", e.spec.GetProof().GetVerificationKey().GetSha256(), &evidence.Key},
	} {
		var sum [32]byte
		if !copyHash(&sum, part.sum) {
			continue // not every system has this part; the verifier fails if it needs it
		}
		data, err := x.blobs.Get(ctx, sum)
		if errors.Is(err, events.ErrNotFound) && (x.allowMissingBlobs || x.erased[sum] != nil) {
			return nil
		}
		if errors.Is(err, events.ErrNotFound) {
			x.found.add(r, Blob, "%s %x is missing: the proof cannot be verified", part.what, sum)
			return nil
		}
		if err != nil {
			return x.reportLost(r, part.what, sum, err)
		}
		*part.to = data
	}
	x.sum.Proofs++
	if err := v.Verify(evidence); err != nil {
		x.found.add(r, Proof, "%v", err)
	}
	return nil
}
