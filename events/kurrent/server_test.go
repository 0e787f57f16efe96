package kurrent_test

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	spb "google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/EventStore/EventStore-Client-Go/v4/protos/streams"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/esdbserver"
	"github.com/shardy-network/orchestrator/events/eventstest"
	"github.com/shardy-network/orchestrator/events/kurrent"
	"github.com/shardy-network/orchestrator/events/memlog"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// TestStalledSubscriptionIsReplaced silently drops the messages of a subscription, as servers and
// networks sometimes do.
func TestStalledSubscriptionIsReplaced(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	s := serve(t, memlog.New(), esdbserver.Config{})
	p := proxied(t, s.addr)
	l := open(t, "esdb://"+p.addr+"?tls=false", kurrent.Options{Watch: 500 * time.Millisecond, CallTimeout: 10 * time.Second})
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	var silent, dropped atomic.Int64
	drop := func(subscription int64, b []byte) []byte {
		// Later subscriptions work.
		if subscription > 0 && (silent.CompareAndSwap(0, subscription) || silent.Load() == subscription) {
			dropped.Add(1)
			return nil
		}
		return b
	}
	seen := 0
	for tick, err := range l.Tail(ctx, 0, events.Filter{}) {
		if err != nil {
			t.Fatalf("tail after %d events: %v", seen, err)
		}
		if e := tick.Event; e != nil {
			if e.Rev != uint64(seen) {
				t.Fatalf("revision %d, want %d", e.Rev, seen)
			}
			seen++
		}
		if seen == 6 {
			break
		}
		if tick.Live && seen == 0 {
			if _, err := l.Append(ctx, "s", events.Any, eventstest.Draft("A")); err != nil {
				t.Fatal(err)
			}
		}
		if seen == 1 && p.answers.Load() == nil { // The subscription works. Make it stall from now on.
			p.answers.Store(&drop)
			for range 5 {
				if _, err := l.Append(ctx, "s", events.Any, eventstest.Draft("A")); err != nil {
					t.Fatal(err)
				}
			}
		}
	}
	if seen != 6 || dropped.Load() == 0 {
		t.Errorf("%d events seen, %d messages dropped", seen, dropped.Load())
	}
}

// TestRedirectToLeader uses a node that rejects appends and returns the leader's address.
func TestRedirectToLeader(t *testing.T) {
	leader := serve(t, memlog.New(), esdbserver.Config{})
	p := proxied(t, leader.addr)
	var refused atomic.Int64
	host, port, _ := net.SplitHostPort(leader.addr)
	refuse := func(method string) (metadata.MD, error) {
		if !strings.HasSuffix(method, "/Append") && !strings.HasSuffix(method, "/BatchAppend") {
			return nil, nil
		}
		refused.Add(1)
		return metadata.Pairs("exception", "not-leader", "leader-endpoint-host", host, "leader-endpoint-port", port), status.Error(codes.NotFound, "leader info available")
	}
	p.refuse.Store(&refuse)
	l := open(t, "kurrentdb://"+p.addr+"?tls=false", kurrent.Options{})
	for i := range 3 {
		got, err := l.Append(t.Context(), "s", events.Any, eventstest.Draft("A"))
		if err != nil || got.Rev != uint64(i) {
			t.Fatalf("append %d: %+v, %v", i, got, err)
		}
	}
	if refused.Load() != 1 {
		t.Errorf("the follower received %d appends, want 1", refused.Load())
	}
}

// TestServerWithoutBatchAppend checks the fallback to one call per append.
func TestServerWithoutBatchAppend(t *testing.T) {
	s := serve(t, memlog.New(), esdbserver.Config{})
	p := proxied(t, s.addr)
	var batches, calls atomic.Int64
	refuse := func(method string) (metadata.MD, error) {
		switch {
		case strings.HasSuffix(method, "/BatchAppend"):
			batches.Add(1)
			return nil, status.Error(codes.Unimplemented, "unknown method")
		case strings.HasSuffix(method, "/Append"):
			calls.Add(1)
		}
		return nil, nil
	}
	p.refuse.Store(&refuse)
	l := open(t, "esdb://"+p.addr+"?tls=false", kurrent.Options{Plain: true})
	for i := range 5 {
		got, err := l.Append(t.Context(), "s", events.Any, eventstest.Draft("A"))
		if err != nil || got.Rev != uint64(i) {
			t.Fatalf("append %d: %+v, %v", i, got, err)
		}
	}
	var conflict *events.Conflict
	if _, err := l.Append(t.Context(), "s", events.At(1), eventstest.Draft("A")); !errors.As(err, &conflict) || conflict.Got != events.At(4) {
		t.Errorf("conflict: %v", err)
	}
	if batches.Load() != 1 || calls.Load() != 6 {
		t.Errorf("%d batches, %d calls", batches.Load(), calls.Load())
	}
}

// TestResponseWithoutPosition covers the response of a server that has recognised a duplicate.
func TestResponseWithoutPosition(t *testing.T) {
	s := serve(t, memlog.New(), esdbserver.Config{})
	p := proxied(t, s.addr)
	strip := func(b []byte) []byte {
		var resp streams.BatchAppendResp
		if err := proto.Unmarshal(b, &resp); err != nil {
			t.Error(err)
		}
		resp.GetSuccess().PositionOption = &streams.BatchAppendResp_Success_NoPosition{}
		b, _ = proto.Marshal(&resp)
		return b
	}
	p.appended.Store(&strip)
	l := open(t, "esdb://"+p.addr+"?tls=false", kurrent.Options{Plain: true})
	for i, want := range []events.Expect{events.Absent, events.At(1), events.Any, events.Exists} {
		got, err := l.Append(t.Context(), "s", want, eventstest.Draft("A"), eventstest.Draft("B"))
		if err != nil || got.Rev != uint64(2*i+1) || got.Pos != events.Position(2*i+2) {
			t.Errorf("append %d: %+v, %v", i, got, err)
		}
	}
}

func TestClusterDiscovery(t *testing.T) {
	s := serve(t, memlog.New(), esdbserver.Config{})
	// The local port of an open connection makes a good dead address: nothing listens on it, and no
	// other process can be given it.
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	unlistened, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer unlistened.Close()
	for _, uri := range []string{
		"esdb+discover://" + s.addr + "?tls=false",
		"kurrentdb+discover://" + s.addr + "?tls=false&nodePreference=follower",
		"esdb://" + unlistened.LocalAddr().String() + "," + s.addr + "?tls=false&nodePreference=random",
	} {
		l := open(t, uri, kurrent.Options{})
		if _, err := l.Append(t.Context(), "s", events.Any, eventstest.Draft("A")); err != nil {
			t.Errorf("%s: %v", uri, err)
		}
		s.stop()
		s.start()
		if _, err := l.Append(t.Context(), uri, events.Absent, eventstest.Draft("A")); err != nil {
			t.Errorf("%s after a restart: %v", uri, err)
		}
	}
}

// TestMalformedResponsesAreErrors replaces every response with garbage, and checks that nothing
// worse than an error results.
func TestMalformedResponsesAreErrors(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	forEachProtocol(t, testMalformedResponses)
}

func testMalformedResponses(t *testing.T, o kurrent.Options) {
	t.Parallel()
	o.CallTimeout = 500 * time.Millisecond
	s := serve(t, memlog.New(), esdbserver.Config{})
	p := proxied(t, s.addr)
	l := open(t, "esdb://"+p.addr+"?tls=false", o)
	mustAppend(t, l, "s", events.Any, eventstest.Draft("A"))
	for _, nonsense := range []string{"", "\x0a\x00", "\x0a\x02\x0a\x00", "\x0a\x02\x12\x00", "\x22\x00", "\xff", "\x0a\x0a\x0a\x08\x0a\x02\x12\x00\x12\x00"} {
		change := func(int64, []byte) []byte { return []byte(nonsense) }
		p.answers.Store(&change)
		for range l.Read(t.Context(), "s", events.Span{}) {
		}
		for range l.ReadAll(t.Context(), 0, events.Filter{}) {
		}
		_, _ = l.Head(t.Context())
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		for range l.Tail(ctx, 0, events.Filter{}) {
		}
		cancel()
		p.answers.Store(nil)
		answer := func([]byte) []byte { return []byte(nonsense) }
		p.appended.Store(&answer)
		if _, err := l.Append(t.Context(), "n", events.Absent, eventstest.Draft("A")); err == nil {
			t.Errorf("an append succeeded although the response was %q", nonsense)
		}
		p.appended.Store(nil)
	}
	// A busy machine may exceed the short CallTimeout of this test.
	for end, late := time.Now().Add(testTimeout), true; late; {
		late = false
		for _, err := range l.Read(t.Context(), "s", events.Span{}) {
			if late = errors.Is(err, events.ErrUnavailable) && time.Now().Before(end); err != nil && !late {
				t.Error(err)
			}
		}
	}
}

// TestErrorWithoutCodeIsNotSuccess uses the response that EventStoreDB sends for a batch while it
// has no leader: an error with a message and no code.
func TestErrorWithoutCodeIsNotSuccess(t *testing.T) {
	s := serve(t, memlog.New(), esdbserver.Config{})
	p := proxied(t, s.addr)
	l := open(t, "esdb://"+p.addr+"?tls=false", kurrent.Options{Plain: true})
	refuse := func(b []byte) []byte {
		var resp streams.BatchAppendResp
		if err := proto.Unmarshal(b, &resp); err != nil {
			t.Error(err)
		}
		b, _ = proto.Marshal(&streams.BatchAppendResp{
			CorrelationId: resp.GetCorrelationId(),
			Result:        &streams.BatchAppendResp_Error{Error: &spb.Status{Message: "Server Is Not Ready"}},
		})
		return b
	}
	p.appended.Store(&refuse)
	for _, want := range []events.Expect{events.Absent, events.Any} {
		if got, err := l.Append(t.Context(), "s", want, eventstest.Draft("A")); !errors.Is(err, events.ErrUnavailable) {
			t.Errorf("rejected append with expectation %v: %+v, %v", want, got, err)
		}
	}
}
