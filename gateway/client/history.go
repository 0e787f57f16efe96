package client

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
)

// historyHeader names the history of the deployment's log, which changes with every restore from a backup. An
// orchestrator refuses a request that names another history than its own.
const historyHeader = "Shardy-History"

const reasonRestored = "RESTORED"

// maxFedPipelines is the number of pipelines whose history a client remembers.
const maxFedPipelines = 4096

// A history ties together calls that depend on each other's results. It holds the value of historyHeader from the
// first response to any of them.
type history struct{ id atomic.Pointer[string] }

// histories assigns the calls of one client to their history.
type histories struct {
	all    *history               // set if all calls share one
	latest atomic.Pointer[string] // from the most recent response
	notify func(message string)

	mu sync.Mutex
	// fed has the pipelines whose input this client sends in parts, oldest first. A restored one may wait for chunks
	// that were already sent, so a later wait for it belongs to the history of its submission. It is guarded by mu.
	fed []fedPipeline
}

type fedPipeline struct {
	id      string
	history *history
}

// historyKey is the context key for the history of a call. A context may be used with several clients.
type historyKey struct{ of *histories }

func newHistories(shared bool, notify func(string)) *histories {
	s := &histories{notify: notify}
	if shared {
		s.all = new(history)
	}
	return s
}

// of returns the history of a call, which is a new one unless the call is part of an operation.
func (s *histories) of(ctx context.Context) *history {
	h, _ := ctx.Value(historyKey{s}).(*history)
	return cmp.Or(h, s.all, new(history))
}

// with returns a context whose calls belong to h.
func (s *histories) with(ctx context.Context, h *history) context.Context {
	return context.WithValue(ctx, historyKey{s}, h)
}

// begin returns the context for an operation, whose calls all belong to one history.
func (s *histories) begin(ctx context.Context) context.Context { return s.with(ctx, s.of(ctx)) }

// beginWait is like begin, for an operation that may wait for a pipeline.
func (s *histories) beginWait(ctx context.Context, pipeline string) context.Context {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range slices.Backward(s.fed) {
		if p.id == pipeline {
			return s.with(ctx, p.history)
		}
	}
	return s.begin(ctx)
}

// addFed records the history in which a pipeline receives its input.
func (s *histories) addFed(pipeline string, h *history) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.fed) == maxFedPipelines {
		s.fed = s.fed[1:]
	}
	s.fed = append(s.fed, fedPipeline{id: pipeline, history: h})
}

// historyTransport sends and receives historyHeader. Earlier releases of the orchestrator do not have it.
type historyTransport struct {
	*histories
	next http.RoundTripper
}

func (t historyTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	h := t.of(r.Context())
	if id := h.id.Load(); id != nil {
		r = r.Clone(r.Context())
		r.Header.Set(historyHeader, *id)
	}
	res, err := t.next.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	if id := res.Header.Get(historyHeader); id != "" {
		h.id.CompareAndSwap(nil, &id)
		previous := t.latest.Swap(&id)
		if previous != nil && *previous != id {
			t.notify("the deployment was restored from a backup")
		}
	}
	return res, nil
}
