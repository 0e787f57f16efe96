package gateway_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/gateway/agent"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// sharedSpec returns a job with 1 MiB of shared data, which takes 64 s at the minimum rate.
func (r *rig) sharedSpec(t *testing.T) *eventv1.JobSpec {
	ref, err := r.blobs.Put(t.Context(), make([]byte, 1<<20))
	if err != nil {
		t.Fatal(err)
	}
	spec := r.spec(t, []byte("a"))
	spec.Shared = []*eventv1.BlobRef{ref}
	return spec
}

func (r *rig) expectTimeouts(t *testing.T, want int) {
	t.Helper()
	if n := countFacts[*eventv1.ExecutionTimedOut](r.host); n != want {
		t.Fatalf("%d tasks timed out, want %d", n, want)
	}
}

func TestFalseDownloadReportsGainLimitedTime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newTimedRig(t)
		w, _ := r.join(t, nil)
		m, _ := w.assign("job", r.sharedSpec(t))
		w.sendAck(m.GetToken())
		go w.discardMessages()
		report := &workerv1.TaskProgress{Token: m.GetToken(), Downloading: true}
		for timeouts, seconds := range []int{70, 25} {
			for range seconds {
				w.sendMessage(&workerv1.FromWorker{Kind: &workerv1.FromWorker_TaskProgress{TaskProgress: report}})
				time.Sleep(time.Second)
			}
			r.expectTimeouts(t, timeouts)
		}
		r.host.mu.Lock()
		defer r.host.mu.Unlock()
		if n := len(r.host.links); n != 64 || !r.host.links[0].moving {
			t.Errorf("the dispatcher was told of a transfer %d times, want once a second for 64 s", n)
		}
	})
}

// The gateway does not see this download, which takes 50 s. The task has 10 s.
func TestWorkerReportsItsDownload(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newTimedRig(t)
		spec := r.sharedSpec(t)
		r.mux.HandleFunc(fmt.Sprintf("GET /blob/%x", spec.Shared[0].Sha256), func(w http.ResponseWriter, _ *http.Request) {
			for range 16 {
				time.Sleep(50 * time.Second / 16)
				_, _ = w.Write(make([]byte, 64<<10))
			}
		})
		key, _, _ := startAgent(t, r, func(c *agent.Config) {
			c.Runner = &concatRunner{}
			c.Dial = r.dialer
			c.HTTP = &http.Client{Transport: &http.Transport{DialContext: r.dialer, DisableKeepAlives: true}}
		})
		r.host.waitReady(t, key)
		spec.Output = nil
		r.host.submit("job", spec)
		r.host.dispatch(t, "job", 0, key)
		time.Sleep(time.Minute)
		r.expectTimeouts(t, 0)
		if countFacts[*eventv1.ResultReturned](r.host) != 1 {
			t.Error("the worker returned no result")
		}
	})
}

// sharedLink is a response that shares a link of 1 MB/s with others.
type sharedLink struct {
	http.ResponseWriter
	busy chan struct{}
}

func (l sharedLink) Write(p []byte) (int, error) {
	l.busy <- struct{}{}
	time.Sleep(time.Duration(len(p)) * time.Microsecond)
	<-l.busy
	return len(p), nil
}

// The worker sends no reports, like those of earlier releases. It waits behind 150 other downloads, for much
// longer than its own download may take.
func TestQueuedDownloadCostsNoAttempt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newTimedRig(t)
		w, _ := r.join(t, nil)
		spec := r.sharedSpec(t)
		m, _ := w.assign("job", spec)
		w.sendAck(m.GetToken())
		go w.discardMessages()
		busy := make(chan struct{}, 1)
		fetch := func(address string) {
			request := httptest.NewRequest(http.MethodGet, fmt.Sprintf("/blob/%x", spec.Shared[0].Sha256), nil)
			request.RemoteAddr = address
			r.blobsOfSize(1<<20).ServeHTTP(sharedLink{ResponseWriter: httptest.NewRecorder(), busy: busy}, request)
		}
		var others sync.WaitGroup
		defer others.Wait()
		for i := range 150 {
			others.Go(func() { fetch(fmt.Sprintf("192.0.2.%d:1", i)) })
		}
		synctest.Wait()
		fetch("127.0.0.1:3")
		time.Sleep(7 * time.Second) // The task runs.
		r.expectTimeouts(t, 0)
	})
}
