package gateway

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/gateway/internal/tasktable"
	"github.com/shardy-network/orchestrator/gateway/socket"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// This file sends an input that is not in memory. A failure of the store is never the worker's: its deadlines are
// extended while the connection waits for the store, and the task is given back without blame if that fails.

// stream returns the message with a task's input from the given offset on.
func (q *taskSender) stream(token uint64, ref *eventv1.BlobRef, offset uint64) socket.Stream {
	return socket.Stream{
		Size: int(ref.GetSize() - offset),
		Open: func(ctx context.Context) (io.ReadCloser, error) {
			return &inputReader{ctx: ctx, store: &q.gw.content, wait: &q.watch.storeWait, ref: ref, next: offset}, nil
		},
		Failed: func(err error) { q.handleStreamFailure(token, err) },
	}
}

// handleStreamFailure gives the task back and ends the session, because a message cannot be taken back once it has
// begun. The worker keeps its other tasks. The caller holds no lock.
func (q *taskSender) handleStreamFailure(token uint64, err error) {
	defer q.onSendError(socket.ErrIncomplete)
	var t actors.Task
	var held bool
	q.work.withTable(func(w *workerEntry) { t, held = w.table.Task(token) })
	if !held { // The task has ended, and its input may have been deleted.
		return
	}
	failure := tasktable.Undeliverable{Token: token, Reason: eventv1.StripReason_STRIP_REASON_UNDELIVERED, Detail: unreadableInputDetail}
	if isLost(err) {
		failure.Reason = eventv1.StripReason_STRIP_REASON_CONTENT_LOST
		failure.Detail = q.gw.commands.logLost(t, fmt.Sprintf("the input %x", t.Spec.GetInput().GetSha256()))
	} else {
		q.gw.log.Error("cannot read the task's input", "job", t.Job, "slot", t.Slot, "error", err)
	}
	q.work.step(failure)
}

// A storeWait tells whether a connection is waiting for the blob store. It is safe for concurrent use.
type storeWait struct {
	since atomic.Pointer[time.Time] // nil unless it is
}

// delays reports whether a wait has lasted long enough to matter.
func (w *storeWait) delays(now time.Time) bool {
	since := w.since.Load()
	return since != nil && now.Sub(*since) >= watchInterval/2
}

// An inputReader reads a blob from an offset on. It opens the blob again after a failure, because an object store may
// end a download that is as slow as a worker's.
type inputReader struct {
	ctx   context.Context
	store *contentStore
	wait  *storeWait
	ref   *eventv1.BlobRef
	next  uint64 // the offset of the next byte to return

	body   io.ReadCloser // nil until the blob is open
	cancel context.CancelFunc
}

func (r *inputReader) Read(p []byte) (n int, err error) {
	r.wait.since.Store(new(time.Now()))
	defer r.wait.since.Store(nil)
	var damage error
	err = r.store.retry(r.ctx, func() error {
		n, err = r.readOnce(p)
		switch {
		case errors.Is(err, events.ErrCorruptBlob): // Another copy cannot correct the bytes that were sent.
			damage = err
		case n == 0:
			return errors.Join(cmp.Or(err, io.ErrNoProgress), r.Close())
		}
		return nil // After some bytes, the reader repeats any error in its next call.
	})
	if damage != nil {
		return 0, damage
	}
	r.next += uint64(n)
	return n, err
}

// readOnce opens the blob if necessary, and reads from it within the store's timeout.
func (r *inputReader) readOnce(p []byte) (int, error) {
	ctx := r.ctx
	if r.body == nil {
		ctx, r.cancel = context.WithCancel(ctx)
	}
	defer time.AfterFunc(r.store.timeout, r.cancel).Stop()
	if r.body == nil {
		if err := r.open(ctx); err != nil {
			return 0, err
		}
	}
	return r.body.Read(p)
}

// open also reads the bytes before the offset, because the store verifies only the whole blob.
func (r *inputReader) open(ctx context.Context) error {
	body, size, err := r.store.blobs.(streamedBlobs).Open(ctx, [32]byte(r.ref.GetSha256()))
	if err != nil {
		return err
	}
	r.body = body
	if uint64(size) != r.ref.GetSize() { // Reading all of it lets the store mark its copy as damaged.
		_, err = io.Copy(io.Discard, body)
		return cmp.Or(err, fmt.Errorf("%w: it has %d bytes instead of %d", events.ErrCorruptBlob, size, r.ref.GetSize()))
	}
	_, err = io.CopyN(io.Discard, body, int64(r.next))
	return err
}

func (r *inputReader) Close() (err error) {
	if r.body != nil {
		err = r.body.Close()
		r.body = nil
	}
	if r.cancel != nil {
		r.cancel()
	}
	return err
}
