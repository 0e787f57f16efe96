package agent

import (
	"context"
	"iter"

	"github.com/shardy-network/orchestrator/actors/x/attest"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// shared describes the data that is placed before a task's input, or returns nil if there is none.
// The data is downloaded only when a sandbox needs it.
func (l *blobStore) shared(list []*workerv1.SharedData, mirrors []string) *sandbox.Shared {
	if len(list) == 0 {
		return nil
	}
	x := &sandbox.Shared{Name: attest.Bound([32]byte{}, sharedHashes(list)...)}
	for _, b := range list {
		x.Size += b.GetSize()
	}
	x.Load = func(ctx context.Context) iter.Seq2[[]byte, error] {
		return func(yield func([]byte, error) bool) {
			for _, b := range list {
				part, err := l.get(ctx, blobRef{
					name:         [32]byte(b.GetSha256()),
					size:         b.GetSize(),
					ticket:       b.GetTicket(),
					mirrors:      mirrors,
					mirrorTicket: b.GetMirrorTicket(),
				})
				if !yield(part, err) || err != nil {
					return
				}
			}
		}
	}
	return x
}

// sharedHashes returns the SHA-256 of each part of the shared data. The wire reader has checked
// their lengths.
func sharedHashes(list []*workerv1.SharedData) (sums [][32]byte) {
	for _, b := range list {
		sums = append(sums, [32]byte(b.GetSha256()))
	}
	return sums
}
