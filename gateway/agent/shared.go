package agent

import (
	"context"
	"iter"

	"github.com/shardy-network/orchestrator/actors/proof"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// shared is what a task's module is given before its input; nil: nothing. It is fetched when a sandbox wants it.
func (l *blobStore) shared(list []*workerv1.SharedData) *sandbox.Shared {
	if len(list) == 0 {
		return nil
	}
	x := &sandbox.Shared{Name: proof.Bound([32]byte{}, sharedHashes(list)...)}
	for _, b := range list {
		x.Size += b.GetSize()
	}
	x.Load = func(ctx context.Context) iter.Seq2[[]byte, error] {
		return func(yield func([]byte, error) bool) {
			for _, b := range list {
				part, err := l.get(ctx, [32]byte(b.GetSha256()), b.GetTicket())
				if !yield(part, err) || err != nil {
					return
				}
			}
		}
	}
	return x
}

// names are the SHA-256 of shared data; the reader of the wire has checked their length.
func sharedHashes(list []*workerv1.SharedData) (sums [][32]byte) {
	for _, b := range list {
		sums = append(sums, [32]byte(b.GetSha256()))
	}
	return sums
}
