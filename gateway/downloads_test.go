package gateway_test

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/events/ctxtime"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// slowResponse accepts rate bytes per second until ctx ends.
type slowResponse struct {
	http.ResponseWriter
	ctx  context.Context
	rate int
}

func (w slowResponse) Write(p []byte) (int, error) {
	return len(p), ctxtime.Sleep(w.ctx, time.Duration(len(p))*time.Second/time.Duration(w.rate))
}

// The worker repeats its download and never returns a result. The module takes 64 s at the minimum
// rate, and a task has 10 s.
func TestModuleDownloadExtendsDeadlinesWithinLimits(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		rate        int
		otherBlob   bool
		address     string // empty for that of the worker
		least, most time.Duration
	}{
		"repeated":        {rate: 20 << 10, least: 64 * time.Second, most: 90 * time.Second},
		"too slow":        {rate: 8 << 10, most: 11 * time.Second},
		"another blob":    {rate: 20 << 10, otherBlob: true, most: 11 * time.Second},
		"another address": {rate: 20 << 10, address: "192.0.2.1:1", most: 11 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newTimedRig(t)
				w, _ := r.join(t, nil)
				spec := r.spec(t, []byte("a"))
				first, _ := w.assign("first", spec)
				other := r.spec(t, []byte("a"))
				other.Module = make([]byte, 32)
				queued, _ := w.assign("queued", other)
				w.sendAck(first.GetToken(), queued.GetToken())
				go w.discardMessages()
				sum := spec.Module
				if c.otherBlob {
					sum = spec.Input.Sha256
				}
				request := httptest.NewRequest(http.MethodGet, fmt.Sprintf("/blob/%x", sum), nil)
				request.RemoteAddr = cmp.Or(c.address, "127.0.0.1:3")
				blobs := r.blobsOfSize(1 << 20)
				go func() {
					for t.Context().Err() == nil {
						blobs.ServeHTTP(slowResponse{httptest.NewRecorder(), t.Context(), c.rate}, request)
					}
				}()
				for _, step := range []struct {
					wait time.Duration
					want int
				}{{c.least, 0}, {c.most - c.least, 2}} {
					time.Sleep(step.wait)
					if n := countFacts[*eventv1.ExecutionTimedOut](r.host); n != step.want {
						t.Fatalf("%d tasks timed out, want %d", n, step.want)
					}
				}
			})
		})
	}
}

// The task of the large module is first extended for the small one, which allows for only 64 s.
func TestLargerModuleExtendsDeadlinesFurther(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newTimedRig(t)
		w, _ := r.join(t, nil)
		sizes := []int{1 << 20, 4 << 20}
		for i := range sizes {
			spec := r.spec(t, []byte("a"))
			spec.Module = bytes.Repeat([]byte{byte(i)}, 32)
			m, _ := w.assign(fmt.Sprint("job", i), spec)
			w.sendAck(m.GetToken())
		}
		go w.discardMessages()
		for i, size := range sizes {
			request := httptest.NewRequest(http.MethodGet, fmt.Sprintf("/blob/%x", bytes.Repeat([]byte{byte(i)}, 32)), nil)
			request.RemoteAddr = "127.0.0.1:3"
			r.blobsOfSize(size).ServeHTTP(slowResponse{httptest.NewRecorder(), t.Context(), 32 << 10}, request)
		}
		if n := countFacts[*eventv1.ExecutionTimedOut](r.host); n != 0 {
			t.Fatalf("%d tasks timed out during the downloads", n)
		}
	})
}

// blobsOfSize returns a watched handler that answers every request with size bytes.
func (r *rig) blobsOfSize(size int) http.Handler {
	return r.gw.WatchDownloads(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Length", strconv.Itoa(size))
		_, _ = w.Write(make([]byte, size))
	}))
}

// discardMessages reads until the connection ends, which answers the gateway's pings.
func (w *scriptedWorker) discardMessages() {
	w.conn.SetReadDeadline(time.Time{})
	for err := error(nil); err == nil; {
		_, _, err = w.read()
	}
}
