package gateway_test

import (
	"context"
	"crypto/sha256"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/gateway"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// countingBlobs is a slow store that accepts hashed content, and counts its calls.
type countingBlobs struct {
	gateway.Blobs
	reads, hashedPuts atomic.Int32
}

func (b *countingBlobs) Get(ctx context.Context, sum [32]byte) ([]byte, error) {
	b.reads.Add(1)
	time.Sleep(10 * time.Millisecond)
	return b.Blobs.Get(ctx, sum)
}

func (b *countingBlobs) PutBlob(ctx context.Context, content events.Blob) (*eventv1.BlobRef, error) {
	if content.Sum() == sha256.Sum256(content.Data()) {
		b.hashedPuts.Add(1)
	}
	return b.Put(ctx, content.Data())
}

func TestReplicasShareOneReadAndResultsAreHashedOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		store := new(countingBlobs)
		r := newPipeRig(t, func(_ *gateway.Config, d *gateway.Deps) { store.Blobs, d.Blobs = d.Blobs, store })
		a, _ := r.join(t, nil)
		b, _ := r.join(t, nil)
		r.host.submit("job", r.spec(t, make([]byte, 100_000)))
		r.host.dispatch(t, "job", 0, a.public())
		r.host.dispatch(t, "job", 1, b.public())
		for _, w := range []*scriptedWorker{a, b} {
			m, input := w.await("task", func(m *workerv1.FromOrchestrator) bool { return m.GetTaskAssign() != nil })
			w.sendResult(w.result(m.GetTaskAssign(), input), input)
			w.outcome(m.GetTaskAssign().GetToken())
		}
		if reads, puts := store.reads.Load(), store.hashedPuts.Load(); reads != 1 || puts != 2 {
			t.Fatalf("%d reads and %d results stored with their hash, want 1 and 2", reads, puts)
		}
	})
}

// A worker ignores the cancellation of a task that it does not have, so it would run the task to its end.
func TestTaskThatIsRecalledWhileItsInputIsReadIsNotSent(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newPipeRig(t, func(_ *gateway.Config, d *gateway.Deps) { d.Blobs = &countingBlobs{Blobs: d.Blobs} })
		w, _ := r.join(t, nil)
		r.gw.Restore(actors.Task{Job: "recalled", Worker: w.public(), Token: 1, Spec: r.spec(t, []byte("a")), Acked: true})
		synctest.Wait() // The read has begun.
		r.gw.Recall(w.public(), 1, "the result is no longer needed")
		w.await("cancel", func(m *workerv1.FromOrchestrator) bool { return m.GetTaskCancel() != nil })
		time.Sleep(time.Second) // The read ends, in the bubble's time.
		if task, _ := w.assign("next", r.spec(t, []byte("b"))); task.GetJob() != "next" {
			t.Errorf("the worker received a task of the job %q", task.GetJob())
		}
	})
}
