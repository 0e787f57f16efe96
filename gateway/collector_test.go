package gateway_test

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events/blobs"
	"github.com/shardy-network/orchestrator/events/blocks"
	"github.com/shardy-network/orchestrator/gateway"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// blockStore keeps outputs in a real store.
type blockStore struct {
	*fakeBlobs
	outputs *blobs.Store
	puts    *atomic.Int32 // the calls of PutBlock that have ended
}

func upload(scope string, content *eventv1.BlobRef) blobs.Upload {
	return blobs.Upload{Scope: scope, Content: blobs.Ref{Sum: [32]byte(content.Sha256), Size: content.Size}}
}

func (s blockStore) Size(ctx context.Context, sum [32]byte) (int64, error) {
	data, err := s.Get(ctx, sum)
	return int64(len(data)), err
}

func (s blockStore) Open(ctx context.Context, sum [32]byte) (io.ReadCloser, int64, error) {
	if data, err := s.Get(ctx, sum); err == nil {
		return io.NopCloser(bytes.NewReader(data)), int64(len(data)), nil
	}
	return s.outputs.Open(ctx, sum)
}

func (s blockStore) MissingBlocks(ctx context.Context, scope string, content *eventv1.BlobRef) ([]uint32, error) {
	return s.outputs.MissingBlocks(ctx, upload(scope, content))
}

func (s blockStore) LacksBlock(ctx context.Context, scope string, content *eventv1.BlobRef, index uint32) (bool, error) {
	return s.outputs.LacksBlock(ctx, upload(scope, content), index)
}

func (s blockStore) PutBlock(ctx context.Context, scope string, content *eventv1.BlobRef, index uint32, coded []byte) error {
	defer s.puts.Add(1)
	return s.outputs.PutBlock(ctx, upload(scope, content), index, coded)
}

func (s blockStore) JoinBlocks(ctx context.Context, scope string, content *eventv1.BlobRef) error {
	return s.outputs.JoinBlocks(ctx, upload(scope, content))
}

func (s blockStore) DropBlocks(ctx context.Context, scope string, content *eventv1.BlobRef) error {
	return s.outputs.DropBlocks(ctx, upload(scope, content))
}

const testBlocks = 12

// A blockRig has one job with a large output.
type blockRig struct {
	*rig
	t      *testing.T
	store  blockStore
	job    *eventv1.JobSpec
	output []byte
}

func newBlockRig(t *testing.T, edits ...func(*gateway.Config)) *blockRig {
	t.Parallel()
	outputs, err := blobs.Open(t.Context(), "mem://", blobs.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = outputs.Close() })
	r := &blockRig{t: t, output: make([]byte, testBlocks*blocks.Size-4)}
	_, _ = rand.NewChaCha8([32]byte{}).Read(r.output[:len(r.output)/2]) // The other blocks are compressed.
	r.rig = newRig(t, func(c *gateway.Config, d *gateway.Deps) {
		for _, edit := range edits {
			edit(c)
		}
		r.store = blockStore{fakeBlobs: d.Blobs.(*fakeBlobs), outputs: outputs, puts: new(atomic.Int32)}
		d.Blobs = r.store
	})
	r.job = r.spec(t, []byte("input"))
	r.job.Output = &eventv1.OutputSpec{MaxBytes: 1 << 30}
	r.host.submit("job", r.job)
	return r
}

// A replica is a worker that holds a slot of the rig's job.
type replica struct {
	*scriptedWorker
	task *workerv1.TaskAssign
}

func (r *blockRig) connect(key ed25519.PrivateKey, held ...uint64) *scriptedWorker {
	w := r.dial(r.t, key)
	w.blocks = true
	w.join(held...)
	return w
}

func (r *blockRig) replicaOn(w *scriptedWorker, slot uint32) replica {
	r.host.dispatch(r.t, "job", slot, w.public())
	m, _ := w.await("task", func(m *workerv1.FromOrchestrator) bool { return m.GetTaskAssign() != nil })
	w.ack(m.GetTaskAssign())
	return replica{scriptedWorker: w, task: m.GetTaskAssign()}
}

func (r *blockRig) replica(slot uint32) replica { return r.replicaOn(r.connect(nil), slot) }

// sign sends a result that has the hash of one output, and lists the blocks of another.
func (w replica) sign(output, listed []byte) {
	m := w.result(w.task, output)
	m.BlockSha256 = blocks.HashesOf(listed)
	w.sendResult(m, nil)
}

// serve sends the requested blocks of an output, up to a limit. It returns their indices, and the outcome if there is one.
func (w replica) serve(output []byte, limit int) (sent []uint32, _ *workerv1.TaskSettled) {
	w.t.Helper()
	for len(sent) < limit {
		m, _ := w.await("request", func(m *workerv1.FromOrchestrator) bool {
			return m.GetBlockRequest() != nil || m.GetTaskSettled() != nil
		})
		if settled := m.GetTaskSettled(); settled != nil {
			return sent, settled
		}
		index := m.GetBlockRequest().GetIndex()
		block := blocks.At(output, index)
		coded := blocks.Pad(blocks.Encode(nil, block), len(block))
		announced := &workerv1.ResultBlock{Token: w.task.Token, Index: index, Size: uint32(len(coded))}
		w.send(w.encode(&workerv1.FromWorker{Kind: &workerv1.FromWorker_ResultBlock{ResultBlock: announced}}), coded)
		sent = append(sent, index)
	}
	return sent, nil
}

// deliver signs an output and serves all requests. It returns the number of blocks that it has sent.
func (r *blockRig) deliver(w replica) int {
	r.t.Helper()
	w.sign(r.output, r.output)
	sent, settled := w.serve(r.output, math.MaxInt)
	if settled.GetOutcome() != workerv1.TaskOutcome_TASK_OUTCOME_RECORDED {
		r.t.Fatalf("settled: %v", settled)
	}
	f := factOf[*eventv1.ResultReturned](r.t, r.host, actors.SlotAddress("job", w.task.Slot), nil)
	if stored, err := r.store.outputs.Get(r.t.Context(), [32]byte(f.Output.Sha256), 1<<30); !bytes.Equal(stored, r.output) {
		r.t.Fatalf("the recorded output has %d bytes in the store: %v", len(stored), err)
	}
	return len(sent)
}

func (r *blockRig) awaitBlocks(sent []uint32) {
	eventually(r.t, "the blocks are stored", func() bool { return int(r.store.puts.Load()) == len(sent) })
}

func TestReplicasShareOneUpload(t *testing.T) {
	r := newBlockRig(t)
	slow := r.replica(0)
	slow.sign(r.output, r.output)
	sent, _ := slow.serve(r.output, 5)
	r.awaitBlocks(sent)
	if n := countFacts[*eventv1.ResultReturned](r.host); n != 0 {
		t.Fatal("a result was recorded before its output was stored")
	}
	if n := r.deliver(r.replica(1)); n != testBlocks-5 {
		t.Errorf("the second replica has sent %d blocks, want %d", n, testBlocks-5)
	}
	if n := r.deliver(r.replica(2)); n != 0 {
		t.Errorf("the third replica has sent %d blocks", n)
	}
	if _, settled := slow.serve(r.output, math.MaxInt); settled.GetOutcome() != workerv1.TaskOutcome_TASK_OUTCOME_RECORDED {
		t.Errorf("the first replica is settled with %v", settled)
	}
}

func TestUploadContinuesAfterAReconnect(t *testing.T) {
	r := newBlockRig(t)
	w := r.replica(0)
	w.sign(r.output, r.output)
	sent, _ := w.serve(r.output, 7)
	r.awaitBlocks(sent)
	w.scriptedWorker = r.connect(w.key, w.task.Token)
	if n := r.deliver(w); n != testBlocks-7 {
		t.Errorf("%d blocks were sent after the reconnect, want %d", n, testBlocks-7)
	}
}

func TestWrongBlocksCannotSpoilAnUpload(t *testing.T) {
	for _, name := range []string{"the list is right", "the list is wrong too"} {
		t.Run(name, func(t *testing.T) {
			r := newBlockRig(t)
			wrong := reversed(r.output)
			liar := r.replica(0)
			if name == "the list is right" {
				liar.sign(r.output, r.output)
			} else {
				liar.sign(r.output, wrong)
			}
			if _, settled := liar.serve(wrong, math.MaxInt); settled.GetReason() != uint32(eventv1.RejectReason_REJECT_REASON_CHECKSUM) {
				t.Fatalf("settled: %v", settled)
			}
			r.deliver(r.replica(1))
		})
	}
}

// The requests for blocks show whether the other replica has the same output.
func TestWorkerCannotSignASecondGuess(t *testing.T) {
	for name, guessAgain := range map[string]func(w replica, first, second []byte){
		"in blocks":    func(w replica, _, second []byte) { w.sign(second, second) },
		"whole":        func(w replica, _, second []byte) { w.sendResult(w.result(w.task, second), second) },
		"another list": func(w replica, first, second []byte) { w.sign(first, second) },
	} {
		t.Run(name, func(t *testing.T) {
			r := newBlockRig(t)
			r.deliver(r.replica(0))
			guesser := r.replica(1)
			guess := reversed(r.output)
			guesser.sign(guess, guess)
			guesser.serve(guess, 1)
			guessAgain(guesser, guess, r.output)
			factOf[*eventv1.AssignmentStripped](t, r.host, actors.SlotAddress("job", 1), nil)
			if settled := guesser.outcome(guesser.task.Token); settled.GetOutcome() != workerv1.TaskOutcome_TASK_OUTCOME_STALE {
				t.Errorf("settled: %v", settled)
			}
		})
	}
}

// Only the slot remembers the first guess after a restart, or at another member of a cluster.
func TestAnotherGatewayRefusesASecondGuess(t *testing.T) {
	for _, inBlocks := range []bool{true, false} {
		t.Run(fmt.Sprint("in blocks: ", inBlocks), func(t *testing.T) {
			r := newBlockRig(t, func(c *gateway.Config) { c.CloseLinger = 10 * time.Millisecond }) // These workers never hang up.
			r.deliver(r.replica(0))
			guesser := r.replica(1)
			guess := reversed(r.output)
			guesser.sign(guess, guess)
			guesser.serve(guess, 1)
			swap := new(swapHandler)
			server := httptest.NewServer(swap)
			t.Cleanup(server.Close)
			r.url = server.URL
			task := restoredTask(r.rig, "job", guesser.public(), r.job, guesser.task.Token)
			task.Slot = 1
			r.restart(t, swap, task)
			guesser.scriptedWorker = r.connect(guesser.key, task.Token)
			if inBlocks {
				guesser.sign(r.output, r.output)
			} else {
				guesser.sendResult(guesser.result(guesser.task, r.output), r.output)
			}
			sent, settled := guesser.serve(r.output, 1)
			if len(sent) > 0 || settled.GetOutcome() != workerv1.TaskOutcome_TASK_OUTCOME_STALE {
				t.Fatalf("settled with %v after %d blocks", settled, len(sent))
			}
			factOf(t, r.host, actors.SlotAddress("job", 1), func(f *eventv1.AssignmentStripped) bool { return f.Counts })
		})
	}
}

func TestReplicasShareNoUploadDuringAnUpgrade(t *testing.T) {
	r := newBlockRig(t)
	r.host.upgrading.Store(true)
	for slot := range uint32(2) {
		if n := r.deliver(r.replica(slot)); n != testBlocks {
			t.Errorf("replica %d has sent %d blocks", slot, n)
		}
	}
}

func TestUploadInBlocksSurvivesAStall(t *testing.T) {
	r := newBlockRig(t)
	r.host.executionTimeout = 30 * time.Second
	r.replica(0).sign(r.output, r.output)
	factOf(t, r.host, actors.SlotAddress("job", 0), func(f *eventv1.DeadlineExtended) bool {
		return time.Until(time.UnixMicro(f.DeadlineUs)) > 2*time.Minute
	})
}

func TestOutputInBlocksIsComparedWithItsSpec(t *testing.T) {
	r := newBlockRig(t)
	r.job.Output.Dtype = eventv1.ElementType_ELEMENT_TYPE_F32 // Some of the random elements are not finite.
	r.deliver(r.replica(0))
	f := factOf[*eventv1.ResultReturned](t, r.host, actors.SlotAddress("job", 0), nil)
	if f.Misfit != eventv1.OutputMisfit_OUTPUT_MISFIT_NON_FINITE {
		t.Errorf("recorded %v", f)
	}
	r.job.Output.MaxBytes = uint64(len(r.output)) - 1
	w := r.replica(1)
	w.sign(r.output, r.output)
	if sent, settled := w.serve(r.output, 1); len(sent) > 0 || settled.GetReason() != uint32(eventv1.RejectReason_REJECT_REASON_TOO_LARGE) {
		t.Errorf("settled with %v after %d blocks", settled, len(sent))
	}
}

func TestWorkerWithoutBlocksIsNotBlamedForItsLimit(t *testing.T) {
	r := newBlockRig(t)
	r.job.Output.MaxBytesIsDefault = true
	released, _ := r.join(t, nil)
	w := r.replicaOn(released, 0)
	if limit := w.task.Output.MaxBytes; limit != blocks.MaxWhole {
		t.Fatalf("the task has the output limit %d", limit)
	}
	m := w.result(w.task, nil)
	m.Status = eventv1.ResultStatus_RESULT_STATUS_BAD_OUTPUT
	w.attest(w.task, m)
	w.sendResult(m, nil)
	r.expectStripped(t, "job", eventv1.StripReason_STRIP_REASON_OUTPUT_TOO_LARGE)
	if n := countFacts[*eventv1.ResultReturned](r.host); n != 0 {
		t.Error("the result counts as a vote")
	}
}
