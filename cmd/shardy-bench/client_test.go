package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/events/soaktest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	"github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// testTimeout bounds the wait for a condition. It is generous, because it expires only if a test
// fails.
const testTimeout = 2 * time.Minute

// fakeJobService assigns sequential ids to submitted jobs. It sends each verdict before the
// submission's response if early is set, and otherwise concurrently with it.
type fakeJobService struct {
	operatorv1connect.UnimplementedJobServiceHandler
	early    bool
	hold     chan struct{} // if not nil, calls block until it is closed
	received atomic.Int64  // number of jobs received
	calls    atomic.Int64
	inFlight atomic.Int64
	most     atomic.Int64
	largest  atomic.Int64
	next     atomic.Int64
	verdicts chan *operatorv1.JobUpdate
}

func (c *fakeJobService) SubmitJobs(_ context.Context, req *operatorv1.SubmitJobsRequest) (*operatorv1.SubmitJobsResponse, error) {
	c.calls.Add(1)
	raise(&c.most, c.inFlight.Add(1))
	defer c.inFlight.Add(-1)
	raise(&c.largest, int64(len(req.Jobs)))
	c.received.Add(int64(len(req.Jobs)))
	if c.hold != nil {
		<-c.hold
	}
	res := &operatorv1.SubmitJobsResponse{}
	for _, j := range req.Jobs {
		if len(j.Payload) == 1 {
			res.Jobs = append(res.Jobs, &operatorv1.SubmittedJob{Code: 8, Detail: "busy"})
			continue
		}
		id := fmt.Sprint(c.next.Add(1))
		res.Jobs = append(res.Jobs, &operatorv1.SubmittedJob{Id: id})
		u := &operatorv1.JobUpdate{Id: id, State: operatorv1.JobState_JOB_STATE_VERIFIED}
		if len(j.Payload) == 2 {
			u = &operatorv1.JobUpdate{Id: id, State: operatorv1.JobState_JOB_STATE_DEAD_LETTERED, DeadLetter: &eventv1.JobDeadLettered{Detail: "lost"}}
		}
		if c.early {
			c.verdicts <- u
		} else {
			go func() { c.verdicts <- u }()
		}
	}
	return res, nil
}

func raise(most *atomic.Int64, n int64) {
	for m := most.Load(); n > m && !most.CompareAndSwap(m, n); m = most.Load() {
	}
}

func (c *fakeJobService) WatchJobs(ctx context.Context, _ *operatorv1.WatchJobsRequest, out *connect.ServerStream[operatorv1.WatchJobsResponse]) error {
	if err := out.Send(&operatorv1.WatchJobsResponse{}); err != nil {
		return err
	}
	for {
		select {
		case u := <-c.verdicts:
			if err := out.Send(&operatorv1.WatchJobsResponse{Updates: []*operatorv1.JobUpdate{u}}); err != nil {
				return err
			}
		case <-ctx.Done():
			return nil
		}
	}
}

// dial serves c and returns a load whose client is connected to it.
func dial(t *testing.T, c *fakeJobService) *load {
	t.Helper()
	c.verdicts = make(chan *operatorv1.JobUpdate, 10_000)
	mux := http.NewServeMux()
	mux.Handle(operatorv1connect.NewJobServiceHandler(c))
	protocols := new(http.Protocols)
	protocols.SetUnencryptedHTTP2(true)
	server := &http.Server{Handler: mux, Protocols: protocols}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	go func() { _ = server.Serve(ln) }()
	t.Cleanup(func() { _ = server.Close() })
	cl := newClient(ln.Addr().String())
	cl.spec = &eventv1.JobSpec{}
	l := newLoad(cl)
	cl.verified, cl.failed = l.verified, l.fail
	if err := cl.watch(t.Context()); err != nil {
		t.Fatal(err)
	}
	return l
}

func TestClientBatchesQueuedJobs(t *testing.T) {
	soaktest.SkipShort(t)
	for _, early := range []bool{true, false} {
		c := &fakeJobService{early: early, hold: make(chan struct{})}
		l := dial(t, c)
		var all sync.WaitGroup
		for range 2000 {
			all.Go(func() { l.submitOne(t.Context(), time.Now(), true) })
		}
		for end := time.Now().Add(testTimeout); waiting(l)+int(c.received.Load()) < 2000 && time.Now().Before(end); {
			time.Sleep(time.Millisecond)
		}
		close(c.hold)
		all.Wait()
		if l.done.Load() != 2000 || l.dups.Load() != 0 || l.failures.Load() != 0 {
			t.Errorf("early %t: %d done, %d duplicates, %d failed; want 2000, 0, 0", early, l.done.Load(), l.dups.Load(), l.failures.Load())
		}
		if c.most.Load() > maxCalls || c.largest.Load() > maxBatch || c.calls.Load() > 1000 {
			t.Errorf("early %t: %d calls, %d concurrent, up to %d jobs each", early, c.calls.Load(), c.most.Load(), c.largest.Load())
		}
	}
}

func waiting(l *load) int {
	c := l.to.(*client)
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.waiting)
}

func TestClientReportsRefusalsAndDeadLetters(t *testing.T) {
	l := dial(t, &fakeJobService{})
	j := &job{done: make(chan struct{})}
	if err := l.to.submit(t.Context(), j, []byte{1}); !errors.Is(err, errRefused) || !strings.Contains(err.Error(), "busy") {
		t.Errorf("got %v, want the refusal", err)
	}
	if err := l.to.submit(t.Context(), j, []byte{1, 2}); err != nil {
		t.Fatal(err)
	}
	for end := time.Now().Add(testTimeout); l.failures.Load() == 0 && time.Now().Before(end); {
		time.Sleep(time.Millisecond)
	}
	if text, _ := l.lastErr.Load().(string); !strings.Contains(text, "lost") {
		t.Errorf("last error = %q, want the dead letter's detail", text)
	}
}

func TestClientWithoutServer(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	near, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer near.Close()
	c := newClient(near.LocalAddr().String()) // The local port of an open connection cannot have a listener.
	c.spec = &eventv1.JobSpec{}
	if err := c.submit(t.Context(), &job{}, []byte{1}); connect.CodeOf(err) != connect.CodeUnavailable {
		t.Errorf("submit returned %v, want CodeUnavailable", err)
	}
	if c.watch(t.Context()) == nil || c.admit(t.Context()) == nil {
		t.Error("watch or admit succeeded without a server")
	}
}
