package agent

import (
	"context"
	"iter"
	"os"

	"github.com/shardy-network/orchestrator/actors/verification/attest"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// shared describes the data that is placed before a task's input, or returns nil if there is none.
// The data is read only when a sandbox needs it.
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
				part, err := l.get(ctx, sharedRef(b, mirrors))
				if !yield(part, err) || err != nil {
					return
				}
			}
		}
	}
	return x
}

func sharedRef(b *workerv1.SharedData, mirrors []string) blobRef {
	return blobRef{
		name:         [32]byte(b.GetSha256()),
		size:         b.GetSize(),
		ticket:       b.GetTicket(),
		mirrors:      mirrors,
		mirrorTicket: b.GetMirrorTicket(),
	}
}

// prefetch downloads a task's shared data x into a cache, so that the task holds no core meanwhile. Data that fits into
// no cache is left for the sandbox to load.
func (l *blobStore) prefetch(ctx context.Context, x *sandbox.Shared, m *workerv1.TaskAssign) error {
	if x == nil {
		return nil
	}
	for _, b := range m.GetShared() {
		if !l.shouldPrefetch(x) {
			return nil
		}
		ref := sharedRef(b, m.GetMirrors())
		if _, err := os.Stat(l.path(ref.name)); err == nil && l.cfg.CacheDir != "" {
			continue
		}
		if _, err := l.get(ctx, ref); err != nil {
			return err
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.prefetched = x.Name
	return nil
}

func (l *blobStore) shouldPrefetch(x *sandbox.Shared) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	capacity := l.cfg.CacheBytes
	if l.cfg.CacheDir != "" && !l.saveFailed {
		capacity = uint64(l.diskLimit())
	}
	return x.Name != l.prefetched && x.Size <= min(capacity, l.cfg.MaxAllocation)
}

// sharedHashes returns the SHA-256 of each part of the shared data. The wire reader has checked
// their lengths.
func sharedHashes(list []*workerv1.SharedData) (sums [][32]byte) {
	for _, b := range list {
		sums = append(sums, [32]byte(b.GetSha256()))
	}
	return sums
}
