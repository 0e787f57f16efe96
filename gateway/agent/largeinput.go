package agent

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"iter"
	"net/http"
	"net/url"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shardy-network/orchestrator/events/blocks"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	"github.com/shardy-network/orchestrator/gateway/mirror"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// A large input goes from the network straight into its sandbox, one block at a time, so it takes neither memory nor disk
// space of its own.

const (
	// inputPatience is the time without a new block after which a download fails. It covers a restart of the orchestrator.
	inputPatience = 10 * time.Minute
	// maxEmptyResponses is the number of responses in a row that may end before their first block has begun. That is how
	// an orchestrator withholds the end of a damaged input.
	maxEmptyResponses = 8
)

var errReaderStopped = errors.New("the sandbox has stopped reading")

// source returns the input of a task that has an input ticket, and otherwise nil.
func (l *blobStore) source(m *workerv1.TaskAssign) *sandbox.Source {
	if m.GetInputTicket() == "" {
		return nil
	}
	return &sandbox.Source{Size: m.GetInputSize(), Load: func(ctx context.Context) iter.Seq2[[]byte, error] {
		return func(yield func([]byte, error) bool) {
			d := inputDownload{store: l, task: m, hash: sha256.New(), yield: yield}
			if err := d.run(ctx); err != nil && !errors.Is(err, errReaderStopped) {
				yield(nil, fmt.Errorf("download the input %x: %w", m.GetInputSha256()[:4], err))
			}
		}
	}}
}

// An inputDownload is the state of one call of a source's Load.
type inputDownload struct {
	store *blobStore
	task  *workerv1.TaskAssign
	yield func([]byte, error) bool

	next     uint32    // the index of the first block that has not been yielded
	hash     hash.Hash // of the blocks before it
	receiver blocks.Receiver

	received atomic.Int64 // the bytes that have arrived since watch last looked
	yielding atomic.Bool  // the download waits for the sandbox, which may be paused
}

// A refusal is an answer of an orchestrator that a further request would not change.
type refusal struct{ status int }

func (r refusal) Error() string { return fmt.Sprintf("HTTP status %d", r.status) }

// run requests the remaining blocks until it has all. After a failure without progress, it tries the next orchestrator.
func (d *inputDownload) run(ctx context.Context) error {
	var failures, refusals, empty int
	for progressAt := time.Now(); ; {
		gateways := append([]gatewayAddr{d.store.gateways.current()}, d.store.gateways.others()...)
		gateways = gateways[:min(len(gateways), maxFetchSources)]
		before := d.next
		answered, err := d.request(ctx, gateways[failures%len(gateways)])
		if err == nil && [32]byte(d.hash.Sum(nil)) != [32]byte(d.task.GetInputSha256()) {
			return ErrBlob
		}
		if err == nil || errors.Is(err, errReaderStopped) || errors.Is(err, blocks.ErrInvalid) {
			return err
		}
		if d.next > before {
			progressAt = time.Now()
			failures, refusals, empty = 0, 0, 0
			continue
		}
		failures++
		if _, refused := errors.AsType[refusal](err); refused {
			refusals++
		}
		if answered && d.isAtLastBlock() {
			empty++
		}
		if refusals >= len(gateways) || empty >= maxEmptyResponses || time.Since(progressAt) > inputPatience {
			return err
		}
		if err := ctxtime.Sleep(ctx, ctxtime.Backoff(100*time.Millisecond, reportInterval, failures)); err != nil {
			return context.Cause(ctx)
		}
	}
}

func (d *inputDownload) isAtLastBlock() bool {
	return int(d.next)+1 == blocks.Count(d.task.GetInputSize())
}

// request yields the remaining blocks. answered reports whether the orchestrator has begun to send them.
func (d *inputDownload) request(ctx context.Context, from gatewayAddr) (answered bool, err error) {
	var watcher sync.WaitGroup
	defer watcher.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watcher.Go(func() { cancel(d.watch(ctx)) })
	address := fmt.Sprintf("%s/blob/%x?ticket=%s&block=%d",
		from.base, d.task.GetInputSha256(), url.QueryEscape(d.task.GetInputTicket()), d.next)
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return false, err
	}
	resp, err := d.store.client.Do(req)
	if err != nil {
		return false, cmp.Or(context.Cause(ctx), withoutURL(err))
	}
	defer resp.Body.Close()
	switch status := resp.StatusCode; {
	case status == http.StatusTooManyRequests, status > http.StatusInternalServerError:
		return false, fmt.Errorf("HTTP status %d", status)
	case status != http.StatusOK || resp.Header.Get("Content-Type") != blocks.MediaType:
		return false, refusal{status: status}
	}
	body := mirror.CountedBody(resp.Body, &d.received)
	for n := blocks.Len(d.task.GetInputSize(), d.next); n > 0; n = blocks.Len(d.task.GetInputSize(), d.next) {
		block, err := d.receiver.Next(body, n)
		if err != nil {
			return true, cmp.Or(context.Cause(ctx), err)
		}
		d.hash.Write(block)
		d.next++
		d.yielding.Store(true)
		more := d.yield(block, nil)
		d.yielding.Store(false)
		if !more {
			return true, errReaderStopped
		}
	}
	return true, nil
}

// withoutURL removes the address from a request's error, because it contains the ticket.
func withoutURL(err error) error {
	if e, ok := errors.AsType[*url.Error](err); ok {
		return e.Err
	}
	return err
}

// watch reports a request to the orchestrator until ctx ends, or returns errStalled.
func (d *inputDownload) watch(ctx context.Context) error {
	tick := time.NewTicker(reportInterval)
	defer tick.Stop()
	for silence := time.Duration(0); silence < stallTimeout; {
		d.store.onDownload([32]byte(d.task.GetInputSha256()))
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
		silence += reportInterval
		if d.received.Swap(0) > 0 || d.yielding.Load() {
			silence = 0
		}
	}
	return errStalled
}
