package kurrent_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/EventStore/EventStore-Client-Go/v4/esdb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/esdbserver"
	"github.com/shardy-network/orchestrator/events/eventstest"
	"github.com/shardy-network/orchestrator/events/kurrent"
	"github.com/shardy-network/orchestrator/events/memlog"
	"github.com/shardy-network/orchestrator/events/pebblelog"
	"github.com/shardy-network/orchestrator/events/soaktest"
	esdbv1 "github.com/shardy-network/orchestrator/proto/shardy/esdb/v1"
)

func servePebble(t *testing.T) *testServer {
	t.Helper()
	log, err := pebblelog.Open(t.TempDir(), pebblelog.Options{})
	if err != nil {
		t.Fatal(err)
	}
	return serve(t, log, esdbserver.Config{})
}

// olderServer returns a proxy that makes a server look like a release without chains, Follow, or
// shared reads of blobs.
func olderServer(t *testing.T, addr string) *proxy {
	p := proxied(t, addr)
	p.refuse.Store(new(func(method string) (metadata.MD, error) {
		if strings.HasSuffix(method, "/Follow") {
			return nil, status.Error(codes.Unimplemented, "unknown method")
		}
		return nil, nil
	}))
	p.edit.Store(new(func(method string, request bool, b []byte) []byte {
		var m proto.Message
		switch {
		case strings.HasSuffix(method, "/GetSupportedMethods"):
			return bytes.ReplaceAll(b, []byte("chains"), []byte("others"))
		case request && strings.HasSuffix(method, "Link/Append"):
			q := new(esdbv1.LinkRequest)
			if err := proto.Unmarshal(b, q); err != nil {
				t.Error(err)
			}
			for _, a := range q.Appends {
				a.Chain = 0
			}
			m = q
		case request && strings.HasSuffix(method, "/Staged"):
			q := new(esdbv1.StagedRequest)
			if err := proto.Unmarshal(b, q); err != nil {
				t.Error(err)
			}
			q.More, m = nil, q
		default:
			return b
		}
		b, err := proto.Marshal(m)
		if err != nil {
			t.Error(err)
		}
		return b
	}))
	return p
}

// forEachServer runs a test with clients of three kinds of Shardy log server.
func forEachServer(t *testing.T, test func(t *testing.T, connect func() events.Log)) {
	for name, start := range map[string]func(*testing.T) string{
		"pebble": func(t *testing.T) string { return servePebble(t).addr },
		"memory": func(t *testing.T) string { return serve(t, memlog.New(), esdbserver.Config{}).addr },
		"older":  func(t *testing.T) string { return olderServer(t, servePebble(t).addr).addr },
	} {
		t.Run(name, func(t *testing.T) {
			addr := start(t)
			test(t, func() events.Log { return open(t, "esdb://"+addr+"?tls=false", kurrent.Options{}) })
		})
	}
}

func chained(chain int, stream string, want events.Expect) events.Chained {
	return events.Chained{Chain: chain, Parts: []events.Batch{
		{Stream: fmt.Sprint("fence-", chain)}, {Stream: stream, Want: want, Events: []events.Draft{eventstest.Draft("E")}},
	}}
}

func TestChainEndsAtItsFirstFailure(t *testing.T) {
	forEachServer(t, func(t *testing.T, connect func() events.Log) {
		l := connect()
		mustAppend(t, l, "taken", events.Absent, eventstest.Draft("E"))
		mustAppend(t, l, "fence-3", events.Absent, eventstest.Draft("E"))
		appends := []events.Chained{
			chained(1, "a", events.Absent), chained(2, "b", events.Absent), chained(1, "taken", events.Absent), chained(3, "fenced", events.Absent),
			chained(1, "skipped", events.Absent), chained(2, "b", events.At(0)), chained(1, "a", events.At(0)), chained(2, "b", events.At(1)),
		}
		want := []error{nil, nil, events.ErrConflict, events.ErrConflict, events.ErrSkipped, nil, events.ErrSkipped, nil}
		first, err := l.(events.Chainer).AppendChains(t.Context(), appends)
		if err != nil {
			t.Fatal(err)
		}
		for i, o := range first {
			if !errors.Is(o.Err, want[i]) {
				t.Errorf("append %d: %v, want %v", i, o.Err, want[i])
			}
		}
		// A repeat reveals the same outcomes, even after a fence has changed.
		mustAppend(t, l, "fence-2", events.Absent, eventstest.Draft("E"))
		if again, err := l.(events.Chainer).AppendChains(t.Context(), appends); err != nil || !reflect.DeepEqual(again, first) {
			t.Errorf("repeated: %+v, %v; want %+v", again, err, first)
		}
		if head, err := l.Head(t.Context()); err != nil || head != 3+4 {
			t.Errorf("head %d, %v", head, err)
		}
		expect(t.Context(), t, l, events.Filter{Streams: []string{"b"}}, 0, 3)
	})
}

// syncCountingLog counts the appends that wait for a sync of their own.
type syncCountingLog struct {
	*pebblelog.Log
	syncs atomic.Int64
}

func (l *syncCountingLog) AppendAll(ctx context.Context, parts ...events.Batch) ([]events.Appended, error) {
	l.syncs.Add(1)
	return l.Log.AppendAll(ctx, parts...)
}

func TestDeletingAMissingStreamKeepsChainsInOneSync(t *testing.T) {
	inner, err := pebblelog.Open(t.TempDir(), pebblelog.Options{})
	if err != nil {
		t.Fatal(err)
	}
	log := &syncCountingLog{Log: inner}
	s := serve(t, log, esdbserver.Config{})
	cfg, err := esdb.ParseConnectionString("esdb://" + s.addr + "?tls=false")
	if err != nil {
		t.Fatal(err)
	}
	cfg.Logger = nil
	client, err := esdb.NewClient(cfg) // This package's own client does not send such a deletion.
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	// A stream without events can be deleted only if it has metadata.
	if _, err := client.SetStreamMetadata(t.Context(), "missing", esdb.AppendToStreamOptions{}, esdb.StreamMetadata{}); err != nil {
		t.Fatal(err)
	}
	if _, err := client.DeleteStream(t.Context(), "missing", esdb.DeleteStreamOptions{}); err != nil {
		t.Fatal(err)
	}
	log.syncs.Store(0)
	l := s.open(kurrent.Options{})
	var appends []events.Chained
	for i := range 100 {
		appends = append(appends, chained(1, fmt.Sprint("s-", i), events.Absent))
	}
	outcomes, err := l.(events.Chainer).AppendChains(t.Context(), appends)
	if err != nil || outcomes[99].Err != nil {
		t.Fatal(outcomes, err)
	}
	if n := log.syncs.Load(); n > 3 { // A name can collide with the deleted one.
		t.Errorf("%d of 100 appends waited for their own sync", n)
	}
}

func TestChainsThatAreTooLargeAreRefused(t *testing.T) {
	l := serve(t, memlog.New(), esdbserver.Config{}).open(kurrent.Options{})
	a := chained(1, "a", events.Absent)
	a.Parts[1].Events[0].Data = make([]byte, events.MaxAppendBytes)
	if _, err := l.(events.Chainer).AppendChains(t.Context(), []events.Chained{a}); !errors.Is(err, events.ErrTooLarge) {
		t.Error(err)
	}
}

// TestChainsAcrossBrokenConnections cuts the connection again and again while batches are in
// flight. Each chain alternates between two streams, and the log must have it in exactly that order.
func TestChainsAcrossBrokenConnections(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	const batches, chains, perChain = 60, 4, 20
	s := servePebble(t)
	r := relayed(t, s.addr)
	l := open(t, "esdb://"+r.Addr().String()+"?tls=false", kurrent.Options{})
	cut := func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		for _, c := range r.conns {
			_ = c.(*net.TCPConn).Close()
		}
	}
	var cutting sync.WaitGroup
	want := map[string][]events.ID{}
	for batch := range batches {
		var appends []events.Chained
		for i := range chains * perChain {
			chain, n := i%chains, batch*perChain+i/chains
			a := chained(chain, fmt.Sprint(chain, "-", n%2), events.Absent)
			if n >= 2 {
				a.Parts[1].Want = events.At(uint64(n/2 - 1))
			}
			appends, want[fmt.Sprint(chain)] = append(appends, a), append(want[fmt.Sprint(chain)], a.Parts[1].Events[0].ID)
		}
		if batch%6 == 1 {
			head, _ := s.log.Head(t.Context())
			cutting.Go(func() { // Cut as soon as the server has written a part of the batch.
				for tick := range s.log.Tail(t.Context(), head, events.Filter{}) {
					if tick.Event != nil {
						break
					}
				}
				cut()
			})
		}
		outcomes, err := l.(events.Chainer).AppendChains(t.Context(), appends)
		for errors.Is(err, events.ErrUnavailable) {
			outcomes, err = l.(events.Chainer).AppendChains(t.Context(), appends)
		}
		for _, o := range outcomes {
			err = errors.Join(err, o.Err)
		}
		if err != nil {
			t.Fatalf("batch %d: %v", batch, err)
		}
	}
	cutting.Wait()
	got := map[string][]events.ID{}
	for r, err := range s.log.ReadAll(t.Context(), 0, events.Filter{}) {
		if err != nil {
			t.Fatal(err)
		}
		got[r.Stream[:1]] = append(got[r.Stream[:1]], r.ID)
	}
	if !reflect.DeepEqual(got, want) {
		t.Error("the log does not have every chain exactly once and in order")
	}
}

func TestConcurrentReadsOfBlobsGetTheirOwnContent(t *testing.T) {
	forEachServer(t, func(t *testing.T, connect func() events.Log) {
		const n = 400
		writer, reader := connect(), connect().(events.Stager)
		for i := 0; i < n; i += 2 {
			_, data := blob(i, 100)
			if err := writer.(events.Stager).Stage(t.Context(), events.NewBlob(data)); err != nil {
				t.Fatal(err)
			}
		}
		mustAppend(t, writer, "s", events.Absent, eventstest.Draft("E"))
		var wg sync.WaitGroup
		for i := range n {
			wg.Go(func() {
				sum, want := blob(i, 100)
				got, err := reader.Staged(t.Context(), sum)
				if i%2 == 0 && (err != nil || !bytes.Equal(got, want)) || i%2 == 1 && !errors.Is(err, events.ErrNotFound) {
					t.Errorf("blob %d: %x, %v", i, got, err)
				}
			})
		}
		wg.Wait()
	})
}

// TestTailUsesTheLink fails if a tail on a Shardy log server falls back to EventStoreDB's
// subscription, which works but costs several times the CPU time.
func TestTailUsesTheLink(t *testing.T) {
	p := proxied(t, servePebble(t).addr)
	var follows atomic.Int64
	p.refuse.Store(new(func(method string) (metadata.MD, error) {
		if strings.HasSuffix(method, "/Follow") {
			follows.Add(1)
		}
		return nil, nil
	}))
	l := open(t, "esdb://"+p.addr+"?tls=false", kurrent.Options{})
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	appended := false
	for tick, err := range l.Tail(ctx, 0, events.Filter{}) {
		if err != nil {
			t.Fatal(err)
		}
		if tick.Event != nil {
			for stored := range l.Read(ctx, "s", events.Span{}) {
				if !reflect.DeepEqual(*tick.Event, stored) {
					t.Errorf("the tail has %+v, and the stream %+v", *tick.Event, stored)
				}
			}
			break
		}
		if tick.Live && !appended {
			appended = true
			mustAppend(t, l, "s", events.Absent, eventstest.Draft("E"))
		}
	}
	if follows.Load() != 1 || p.subscriptions.Load() != 1 {
		t.Errorf("%d calls of Follow among %d subscriptions", follows.Load(), p.subscriptions.Load())
	}
}
