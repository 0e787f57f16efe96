package audit

import (
	"context"
	"crypto/sha256"

	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// contents returns the distinct hashes of the blobs that the job's facts refer to, most important
// first: the module, input, verification key and shared data; then the outputs of the verdict and
// the referee; then the workers' outputs and proofs.
func (c *Case) contents() [][32]byte {
	var first, then, last [][]byte
	for i := range c.records {
		f, err := events.Decode(c.records[i])
		if err != nil {
			continue
		}
		switch f := f.(type) {
		case *eventv1.JobSubmitted:
			spec := f.GetSpec()
			first = append(first, spec.GetModule(), spec.GetInput().GetSha256(), spec.GetProof().GetVerificationKey().GetSha256())
			for _, b := range spec.GetShared() {
				first = append(first, b.GetSha256())
			}
		case *eventv1.TaskVerified:
			then = append(then, f.GetOutput().GetSha256())
		case *eventv1.RefereeDecided:
			then = append(then, f.GetOutput().GetSha256())
		case *eventv1.ResultReturned:
			last = append(last, f.GetOutput().GetSha256(), f.GetProof())
		}
	}
	var names [][32]byte
	seen := map[[32]byte]bool{}
	for _, list := range [][][]byte{first, then, last} {
		for _, name := range list {
			var sum [32]byte
			if copyHash(&sum, name) && !seen[sum] && sum != emptySum {
				seen[sum] = true
				names = append(names, sum)
			}
		}
	}
	return names
}

// emptySum is the hash of the empty blob, which never needs to be stored.
var emptySum = sha256.Sum256(nil)

// bundleBlobs holds the blobs of a bundle by hash. The hashes have been verified.
type bundleBlobs map[[32]byte][]byte

// Get implements [Blobs].
func (h bundleBlobs) Get(_ context.Context, sum [32]byte) ([]byte, error) {
	if sum == emptySum {
		return nil, nil
	}
	data, ok := h[sum]
	if !ok {
		return nil, events.ErrNotFound
	}
	return data, nil
}
