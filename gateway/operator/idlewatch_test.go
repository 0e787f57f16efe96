package operator_test

import (
	"context"
	"net/http"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// An idle watch outlives the read and write timeouts and still delivers later updates, over both
// HTTP versions and all protocols.
func TestIdleWatchesOutliveIOTimeouts(t *testing.T) {
	soaktest.Only(t)
	cfg := configWithTokens()
	cfg.Tokens, cfg.Listen = nil, "127.0.0.1:0"
	cfg.ReadTimeout, cfg.WriteTimeout = 2*time.Second, 2*time.Second // These also apply to the test's other calls.
	w := operatortest.Start(t, cfg)
	module := w.Module(t)
	var h2 http.Protocols
	h2.SetUnencryptedHTTP2(true)
	over2 := &http.Transport{Protocols: &h2}
	t.Cleanup(over2.CloseIdleConnections)
	type quiet struct {
		name   string
		stream *connect.ServerStreamForClient[operatorv1.WatchJobsResponse]
	}
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	var watches []quiet
	for name, c := range map[string]struct {
		rt  http.RoundTripper
		opt []connect.ClientOption
	}{
		"http/1.1":    {http.DefaultTransport, nil},
		"http/2":      {over2, nil},
		"http/2 grpc": {over2, []connect.ClientOption{connect.WithGRPC()}},
		"grpc-web":    {http.DefaultTransport, []connect.ClientOption{connect.WithGRPCWeb()}},
	} {
		s, err := op.NewJobServiceClient(&http.Client{Transport: c.rt}, w.URL, c.opt...).WatchJobs(ctx, &operatorv1.WatchJobsRequest{})
		if err != nil || !s.Receive() {
			t.Fatal(name, err, s.Err())
		}
		watches = append(watches, quiet{name, s})
	}
	time.Sleep(3 * time.Second) // The timeouts must pass, and there is no event to wait for.
	id := submit(t, dial(w, ""), newJob(module, "x"))[0]
	for _, q := range watches {
		if !q.stream.Receive() || q.stream.Msg().Updates[0].Id != id {
			t.Errorf("%s: %v", q.name, q.stream.Err())
		}
	}
	cancel()
	for _, q := range watches {
		q.stream.Close()
	}
}

// Idle streams repeatedly send heartbeats that carry no updates.
func TestIdleStreamsSendHeartbeats(t *testing.T) {
	soaktest.SkipShort(t)
	cfg := configWithTokens()
	cfg.Heartbeat = 20 * time.Millisecond
	w := operatortest.Start(t, cfg)
	module, alice, root := w.Module(t), dial(w, "alice"), dial(w, "root")
	w.Do(operatortest.Hold)
	id, _ := submitChunks(t, alice, module, 1, 0, "x")
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	jobs, err := alice.WatchJobs(ctx, &operatorv1.WatchJobsRequest{})
	if err != nil {
		t.Fatal(err)
	}
	defer jobs.Close()
	pipeline, err := alice.WatchPipeline(ctx, &operatorv1.WatchPipelineRequest{Id: id})
	if err != nil {
		t.Fatal(err)
	}
	defer pipeline.Close()
	events, err := root.ReadEvents(ctx, &operatorv1.ReadEventsRequest{Follow: true, Types: []string{"Nothing"}})
	if err != nil {
		t.Fatal(err)
	}
	defer events.Close()
	for range 5 {
		if !jobs.Receive() || len(jobs.Msg().Updates) != 0 {
			t.Fatal(jobs.Msg(), jobs.Err())
		}
		if !pipeline.Receive() || pipeline.Msg().Pipeline.GetId() != id {
			t.Fatal(pipeline.Msg(), pipeline.Err())
		}
		if !events.Receive() || len(events.Msg().Events) != 0 {
			t.Fatal(events.Msg(), events.Err())
		}
	}
}

// A resumed watch receives each update that it missed exactly once.
func TestWatchResumesAfterPosition(t *testing.T) {
	w := operatortest.Start(t, configWithTokens())
	module, alice, root := w.Module(t), dial(w, "alice"), dial(w, "root")
	told := func(c clients, after uint64, n int) ([]string, uint64) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
		defer cancel()
		s, err := c.WatchJobs(ctx, &operatorv1.WatchJobsRequest{After: &after})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		defer cancel()
		var ids []string
		for len(ids) < n {
			if !s.Receive() {
				t.Fatal(s.Err())
			}
			for _, u := range s.Msg().Updates {
				ids = append(ids, u.Id)
			}
		}
		return ids, s.Msg().Position
	}
	first := submit(t, alice, newJob(module, "1"))
	await(t, alice, first, verified)
	got, position := told(alice, 0, 1)
	if got[0] != first[0] || position == 0 {
		t.Errorf("got %v at %d, want %v", got, position, first)
	}
	hidden := submit(t, dial(w, "bob"), newJob(module, "2"))
	await(t, root, hidden, verified)
	second := submit(t, alice, newJob(module, "3"))
	await(t, alice, second, verified)
	if got, _ := told(alice, position, 1); got[0] != second[0] {
		t.Errorf("alice got %v, want %v", got, second)
	}
	if got, _ := told(root, position, 2); got[0] != hidden[0] || got[1] != second[0] {
		t.Errorf("root got %v, want %v and %v", got, hidden, second)
	}
	stream, err := alice.WatchJobs(t.Context(), &operatorv1.WatchJobsRequest{After: &position, Ids: first})
	if err == nil {
		stream.Receive()
		err = stream.Err()
	}
	wantCode(t, "a position for named jobs", err, connect.CodeInvalidArgument, "INVALID")
}
