package job

import (
	"crypto/sha256"
	"encoding/binary"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A ReuseKey identifies a computation of one tenant by its module, shared data and input. Jobs with
// the same key have the same result, unless one of them exceeds its limits.
type ReuseKey [16]byte

// ReuseKeyOf returns the key of a job. An index of keys only proposes a verdict for reuse. The job
// that holds the verdict compares the specs in full, so a collision cannot cause a wrong result.
func ReuseKeyOf(spec *eventv1.JobSpec) ReuseKey {
	b := make([]byte, 0, 256)
	b = append(binary.AppendUvarint(b, uint64(len(spec.GetTenant()))), spec.GetTenant()...)
	b = append(append(b, spec.GetModule()...), spec.GetInput().GetSha256()...)
	for _, ref := range spec.GetShared() {
		b = append(b, ref.GetSha256()...)
	}
	sum := sha256.Sum256(b)
	return ReuseKey(sum[:])
}
