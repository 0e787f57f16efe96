package proof

import (
	"crypto/sha256"

	"github.com/shardy-network/orchestrator/actors/verification/attest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Bound returns the value of Statement.Input, which binds a job's input to its shared data. It is
// the SHA-256 of a tag, the SHA-256 of each shared blob in order, and the SHA-256 of the input.
// Without shared data it is just the SHA-256 of the input.
func Bound(input [32]byte, shared ...[32]byte) [32]byte {
	return attest.Bound(input, shared...)
}

// InputOf returns [Bound] for a job. It reports false if one of the job's blob references is not a
// SHA-256.
func InputOf(spec *eventv1.JobSpec) (sum [32]byte, ok bool) {
	names := make([][32]byte, 0, 8)
	for _, b := range append(spec.GetShared()[:len(spec.GetShared()):len(spec.GetShared())], spec.GetInput()) {
		if len(b.GetSha256()) != sha256.Size {
			return sum, false
		}
		names = append(names, [32]byte(b.Sha256))
	}
	last := len(names) - 1
	return Bound(names[last], names[:last]...), true
}
