package kurrent_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/esdbserver"
	"github.com/shardy-network/orchestrator/events/eventstest"
	"github.com/shardy-network/orchestrator/events/kurrent"
	"github.com/shardy-network/orchestrator/events/memlog"
	"github.com/shardy-network/orchestrator/events/pebblelog"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// TestConditionsAcrossRestarts restarts the server while writers append to two streams each, under
// a shared condition. It then makes the condition fail.
func TestConditionsAcrossRestarts(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	log, err := pebblelog.Open(t.TempDir(), pebblelog.Options{})
	if err != nil {
		t.Fatal(err)
	}
	s := serve(t, log, esdbserver.Config{})
	l := s.open(kurrent.Options{})
	if _, err := l.Append(t.Context(), "shard-1", events.Absent, eventstest.Draft("Taken")); err != nil {
		t.Fatal(err)
	}
	var lost, written atomic.Int64
	var wg sync.WaitGroup
	pairs := make([][2]*writer, 32)
	for i := range pairs {
		a, b := &writer{stream: fmt.Sprintf("a-%d", i)}, &writer{stream: fmt.Sprintf("b-%d", i)}
		pairs[i] = [2]*writer{a, b}
		wg.Go(func() {
			for {
				x, y := eventstest.Draft("X"), eventstest.Draft("Y")
				var got []events.Appended
				for err := events.ErrUnavailable; errors.Is(err, events.ErrUnavailable); {
					got, err = l.(events.Atomic).AppendAll(t.Context(),
						events.Batch{Stream: a.stream, Want: a.want, Events: []events.Draft{x}},
						events.Batch{Stream: "shard-1", Want: events.At(0)},
						events.Batch{Stream: b.stream, Want: b.want, Events: []events.Draft{y}})
					var conflict *events.Conflict
					switch {
					case errors.Is(err, events.ErrUnavailable):
						lost.Add(1)
					case errors.As(err, &conflict) && *conflict == (events.Conflict{Stream: "shard-1", Want: events.At(0), Got: events.At(1)}):
						return
					case err != nil:
						t.Errorf("%s: %v", a.stream, err)
						return
					}
				}
				written.Add(1)
				a.want, b.want = events.At(got[0].Rev), events.At(got[2].Rev)
				a.done, b.done = append(a.done, x.ID), append(b.done, y.ID)
			}
		})
	}
	for range 3 {
		for n := written.Load(); written.Load() < n+500; {
			time.Sleep(time.Millisecond)
		}
		s.stop()
		s.start()
	}
	for n := written.Load(); written.Load() < n+500; {
		time.Sleep(time.Millisecond)
	}
	if _, err := within(t, testTimeout, l, "shard-1", events.At(0), eventstest.Draft("Taken")); err != nil {
		t.Error(err)
	}
	wg.Wait()
	for _, p := range pairs {
		p[0].checkStream(t, l)
		p[1].checkStream(t, l)
	}
	t.Logf("%d appends, %d retried by the writer", written.Load(), lost.Load())
}

// TestRetrySucceedsAfterConditionBreaks checks that a retry of a successful append returns the
// original result, even though its condition no longer holds.
func TestRetrySucceedsAfterConditionBreaks(t *testing.T) {
	mem := memlog.New()
	faults := eventstest.Faulty(mem)
	l := serve(t, struct {
		*eventstest.Faults
		events.Backward
	}{faults, mem}, esdbserver.Config{}).open(kurrent.Options{})
	parts := []events.Batch{{Stream: "s", Events: []events.Draft{eventstest.Draft("A")}}, {Stream: "shard", Want: events.Absent}}
	faults.FailAppend(1, eventstest.Persisted)
	faults.FailAppend(2, eventstest.NotPersisted)
	if got, err := l.(events.Atomic).AppendAll(t.Context(), parts...); !errors.Is(err, events.ErrUnavailable) {
		t.Fatalf("both responses lost: %+v, %v", got, err)
	}
	if _, err := l.Append(t.Context(), "shard", events.Absent, eventstest.Draft("Taken")); err != nil {
		t.Fatal(err)
	}
	got, err := l.(events.Atomic).AppendAll(t.Context(), parts...)
	if err != nil || got[0] != (events.Appended{Rev: 0, Pos: 1}) || got[1] != (events.Appended{}) {
		t.Errorf("retry: %+v, %v", got, err)
	}
}

func blob(n, size int) ([32]byte, []byte) {
	data := binary.BigEndian.AppendUint64(nil, uint64(n))
	data = append(data, make([]byte, size-len(data))...)
	return sha256.Sum256(data), data
}

// TestBlobIsResentAfterServerRestart stops a server that has received a blob but not made it
// durable. The next append must send the blob again.
func TestBlobIsResentAfterServerRestart(t *testing.T) {
	first, second := memlog.New(), memlog.New()
	t.Cleanup(func() { _ = second.Close() }) // This runs after the server has stopped.
	s := serve(t, first, esdbserver.Config{})
	l := s.open(kurrent.Options{})
	// This append opens the link.
	if _, err := l.Append(t.Context(), "s", events.Absent, eventstest.Draft("A")); err != nil {
		t.Fatal(err)
	}
	sum, data := blob(1, 1000)
	if err := l.(events.Stager).Stage(t.Context(), events.NewBlob(data)); err != nil {
		t.Fatal(err)
	}
	for err := events.ErrNotFound; err != nil; time.Sleep(time.Millisecond) {
		if _, err = first.Staged(t.Context(), sum); t.Context().Err() != nil {
			t.Fatal("the blob did not reach the server")
		}
	}
	s.stop()
	s.log = second // This log lacks everything that was not durable.
	s.start()
	if _, err := within(t, testTimeout, l, "t", events.Absent, eventstest.Draft("B")); err != nil {
		t.Fatal(err)
	}
	if got, err := second.Staged(t.Context(), sum); err != nil || !bytes.Equal(got, data) {
		t.Errorf("an append succeeded without the blob that was staged before it: %d bytes, %v", len(got), err)
	}
}

// A blob stays in a client that has no open link, until SyncStaged sends it.
func TestSyncStagedMakesBlobsVisibleToOtherClients(t *testing.T) {
	forEachServer(t, func(t *testing.T, connect func() events.Log) {
		writer, reader := connect(), connect().(events.Stager)
		sum, data := blob(1, 1000)
		if err := writer.(events.Stager).Stage(t.Context(), events.NewBlob(data)); err != nil {
			t.Fatal(err)
		}
		if err := events.SyncStaged(t.Context(), writer.(events.Atomic)); err != nil {
			t.Fatal(err)
		}
		if got, err := reader.Staged(t.Context(), sum); err != nil || !bytes.Equal(got, data) {
			t.Errorf("another client read %d of %d bytes: %v", len(got), len(data), err)
		}
		if head, err := writer.Head(t.Context()); err != nil || head != 0 {
			t.Errorf("the log has %d events: %v", head, err)
		}
	})
}

// TestBlobsWithoutAppends stages more than the limit on pending blobs without appending, and then
// restarts the server.
func TestBlobsWithoutAppends(t *testing.T) {
	soaktest.SkipShort(t)
	mem := memlog.New()
	s := serve(t, mem, esdbserver.Config{})
	l := s.open(kurrent.Options{})
	const stagers, each = 8, 60 // 30 MiB
	var wg sync.WaitGroup
	for i := range stagers {
		wg.Go(func() {
			for j := range each {
				sum, data := blob(i*each+j, events.MaxStagedBytes)
				err := l.(events.Stager).Stage(t.Context(), events.NewBlob(data))
				for errors.Is(err, events.ErrUnavailable) {
					err = l.(events.Stager).Stage(t.Context(), events.NewBlob(data))
				}
				if err != nil {
					t.Error(err)
					return
				}
				if got, err := l.(events.Stager).Staged(t.Context(), sum); err != nil || !bytes.Equal(got, data) {
					t.Errorf("blob %d of %d: %d bytes, %v", j, i, len(got), err)
				}
			}
		})
	}
	wg.Wait()
	s.stop()
	s.start()
	if _, err := within(t, testTimeout, l, "s", events.Absent, eventstest.Draft("A")); err != nil {
		t.Fatal(err)
	}
	for n := range stagers * each {
		sum, _ := blob(n, events.MaxStagedBytes)
		if _, err := mem.Staged(t.Context(), sum); err != nil {
			t.Fatalf("blob %d after an append: %v", n, err)
		}
	}
}

// TestBlobsRequireClusterRole checks that a user with RoleWriter can neither read nor stage blobs.
func TestBlobsRequireClusterRole(t *testing.T) {
	mem := memlog.New()
	l := serve(t, mem, esdbserver.Config{Anonymous: esdbserver.RoleWriter}).open(kurrent.Options{})
	sum, data := blob(1, 100)
	if err := mem.Stage(t.Context(), events.NewBlob(data)); err != nil {
		t.Fatal(err)
	}
	if _, err := l.Append(t.Context(), "s", events.Absent, eventstest.Draft("A")); err != nil {
		t.Fatal(err)
	}
	if got, err := l.(events.Stager).Staged(t.Context(), sum); !errors.Is(err, events.ErrDenied) {
		t.Errorf("read %d bytes, %v", len(got), err)
	}
	sum, data = blob(2, 100)
	if err := l.(events.Stager).Stage(t.Context(), events.NewBlob(data)); err != nil {
		t.Fatal(err)
	}
	if _, err := l.Append(t.Context(), "s", events.At(0), eventstest.Draft("A")); !errors.Is(err, events.ErrDenied) {
		t.Errorf("append after a blob that was refused: %v", err)
	}
	if _, err := mem.Staged(context.Background(), sum); !errors.Is(err, events.ErrNotFound) {
		t.Errorf("Staged of the refused blob: %v, want ErrNotFound", err)
	}
}

// TestHistoryIsFilteredByTheServer checks that a read and a tail find a few events among many
// without transferring the others.
func TestHistoryIsFilteredByTheServer(t *testing.T) {
	soaktest.SkipShort(t)
	mem := memlog.New()
	s := serve(t, mem, esdbserver.Config{})
	for i := range 3 {
		noise := make([]events.Draft, 20_000)
		for j := range noise {
			noise[j] = eventstest.Draft("Noise")
		}
		if _, err := mem.Append(t.Context(), fmt.Sprintf("noise-%d", i), events.Absent, noise...); err != nil {
			t.Fatal(err)
		}
		if _, err := mem.Append(t.Context(), "job-1", events.Any, eventstest.Draft("Job")); err != nil {
			t.Fatal(err)
		}
	}
	p := proxied(t, s.addr)
	var answers atomic.Int64
	count := func(_ int64, b []byte) []byte {
		answers.Add(1)
		return b
	}
	p.answers.Store(&count)
	l := open(t, "esdb://"+p.addr+"?tls=false", kurrent.Options{})
	f := events.Filter{Streams: []string{"job-"}}
	found := 0
	for r, err := range l.ReadAll(t.Context(), 0, f) {
		if err != nil || r.Rev != uint64(found) {
			t.Fatalf("event %d: %+v, %v", found, r, err)
		}
		found++
	}
	if found != 3 {
		t.Errorf("%d events found", found)
	}
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	expect(ctx, t, l, f, 0, 3)
	if n := answers.Load(); n > 100 {
		t.Errorf("%d messages for 3 events", n)
	}
}
