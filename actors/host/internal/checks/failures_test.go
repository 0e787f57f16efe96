package checks

import (
	"context"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/host/stored"
	"github.com/shardy-network/orchestrator/actors/policy"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// sizedBlobs is a blob store in which every blob has the same size. It counts the reads.
type sizedBlobs struct {
	stored.Blobs
	size  int64
	reads int
}

func (b *sizedBlobs) Size(context.Context, [32]byte) (int64, error) { return b.size, nil }

func (b *sizedBlobs) Get(context.Context, [32]byte) ([]byte, error) {
	b.reads++
	return make([]byte, b.size), nil
}

func TestDownloadTimeIsFoundWithoutReadingModule(t *testing.T) {
	store := &sizedBlobs{size: 60 * policy.MinTransferRate}
	f, spec := newFailures(&Config{Blobs: store}), &eventv1.JobSpec{Module: make([]byte, 32)}
	for _, at := range []time.Duration{0, 59 * time.Second, 62 * time.Second} {
		count := actors.CountWork{FailedAtUs: at.Microseconds(), Redo: &actors.Redo{TimedOut: true}}
		if got, want := f.mayBeDownloading(t.Context(), failure{count: count, spec: spec}), at < time.Minute; got != want {
			t.Errorf("after %s, the worker may be downloading: %t, want %t", at, got, want)
		}
	}
	if store.reads != 0 {
		t.Errorf("the module was read %d times", store.reads)
	}
}
