// Package stored lets a referee that works on stored content, such as a trusted worker, compute segments for a sample.
//
// This package is not offered to other programs, and may change in any release.
package stored

import (
	"context"

	"github.com/shardy-network/orchestrator/actors/verification/sample"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Blobs is the content store.
type Blobs interface {
	Get(ctx context.Context, sum [32]byte) ([]byte, error)
	Put(ctx context.Context, data []byte) (*eventv1.BlobRef, error)
}

// Answer answers a request with a function that reads its input from the store, and writes its output there. The answer
// has no ruling if the function returns none, or the store fails.
func Answer(ctx context.Context, blobs Blobs, q sample.Request, run func() *eventv1.RecordReferee) sample.Answer {
	if q.Input == nil {
		return sample.Answer{Ruling: run(), Store: sample.Stored}
	}
	if _, err := blobs.Put(ctx, q.Input); err != nil {
		return sample.Answer{}
	}
	a := sample.Answer{Ruling: run(), Store: sample.Stored}
	if ref := a.Ruling.GetOutput(); ref.GetSize() > 0 {
		output, err := blobs.Get(ctx, [32]byte(ref.Sha256))
		if err != nil {
			return sample.Answer{}
		}
		a.Output = output
	}
	return a
}
