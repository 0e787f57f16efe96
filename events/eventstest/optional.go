package eventstest

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

func testAtomic(t *testing.T, l events.Log) {
	at, ok := l.(events.Atomic)
	if !ok {
		t.Skip("this log does not implement events.Atomic")
	}
	ctx := timeoutCtx(t)
	a, b := Draft("A"), Draft("B")
	parts := []events.Batch{
		{Stream: "x", Events: []events.Draft{a}},
		{Stream: "y", Events: []events.Draft{b, Draft("C")}},
		{Stream: "z", Want: events.Absent},
	}
	first, err := at.AppendAll(ctx, parts...)
	if err != nil || len(first) != 3 || first[0].Rev != 0 || first[1].Rev != 1 || first[1].Pos <= first[0].Pos || first[2] != (events.Appended{}) {
		t.Fatalf("AppendAll = %+v, %v", first, err)
	}
	again, err := at.AppendAll(ctx, parts...)
	if err != nil || fmt.Sprint(again) != fmt.Sprint(first) {
		t.Errorf("repeat: %+v, %v, first %+v", again, err, first)
	}
	for _, c := range []struct {
		what  string
		parts []events.Batch
		err   error
	}{
		{"failed check", []events.Batch{{Stream: "n", Events: []events.Draft{Draft("D")}}, {Stream: "x", Want: events.At(7)}}, events.ErrConflict},
		{"failed part", []events.Batch{{Stream: "n", Events: []events.Draft{Draft("D")}}, {Stream: "x", Events: []events.Draft{Draft("E")}}}, events.ErrConflict},
		{"one repeated part and one new part", []events.Batch{{Stream: "x", Events: []events.Draft{a}}, {Stream: "n", Events: []events.Draft{Draft("D")}}}, events.ErrConflict},
		{"a stream twice", []events.Batch{{Stream: "n", Events: []events.Draft{Draft("D")}}, {Stream: "n", Want: events.Any}}, events.ErrInvalid},
		{"no parts", nil, events.ErrInvalid},
	} {
		_, err := at.AppendAll(ctx, c.parts...)
		wantErr(t, c.what, err, c.err)
		_, err = readStream(t, l, "n", events.Span{})
		wantErr(t, "nothing was written after: "+c.what, err, events.ErrNotFound)
	}
	if got, err := at.AppendAll(ctx, events.Batch{Stream: "x", Want: events.At(0)}); err != nil || got[0] != (events.Appended{}) {
		t.Errorf("AppendAll with only checks = %+v, %v", got, err)
	}
	if got := types(readAll(t, l, 0, events.Filter{})); got != "A0 B0 C1" {
		t.Errorf("ReadAll = %s", got)
	}
}

func testStager(t *testing.T, l events.Log) {
	st, ok := l.(events.Stager)
	if !ok {
		t.Skip("this log does not implement events.Stager")
	}
	ctx := timeoutCtx(t)
	blob := func(n int) ([32]byte, []byte) {
		data := bytes.Repeat([]byte{byte(n), byte(n >> 8)}, 512)
		return sha256.Sum256(data), data
	}
	sum, data := blob(1)
	_, err := st.Staged(ctx, sum)
	wantErr(t, "before it was staged", err, events.ErrNotFound)
	for range 3 {
		if err := st.Stage(ctx, events.NewBlob(data)); err != nil {
			t.Fatal(err)
		}
	}
	data[0]++ // The log must have its own copy.
	mustAppend(t, l, "s", events.Absent, Draft("A"))
	got, err := st.Staged(ctx, sum)
	if err != nil || sha256.Sum256(got) != sum {
		t.Fatalf("staged: %d bytes, %v", len(got), err)
	}
	got[0]++
	if got, err = st.Staged(ctx, sum); err != nil || sha256.Sum256(got) != sum {
		t.Errorf("modifying the result of Staged changed the stored blob: %v", err)
	}
	wantErr(t, "too large", st.Stage(ctx, events.NewBlob(make([]byte, events.MaxStagedBytes+1))), events.ErrTooLarge)
	wantErr(t, "zero Blob", st.Stage(ctx, events.Blob{}), events.ErrInvalid)
	empty := sha256.Sum256(nil)
	if err := st.Stage(ctx, events.NewBlob(nil)); err != nil {
		t.Error(err)
	}
	if got, err := st.Staged(ctx, empty); err != nil || len(got) != 0 {
		t.Errorf("empty blob: %v, %v", got, err)
	}
	full := make([]byte, events.MaxStagedBytes)
	if err := st.Stage(ctx, events.NewBlob(full)); err != nil {
		t.Error(err)
	}
	var wg sync.WaitGroup
	for i := range 200 {
		wg.Go(func() {
			sum, data := blob(2 + i%50)
			if err := st.Stage(ctx, events.NewBlob(data)); err != nil {
				t.Error(err)
			}
			if got, err := st.Staged(ctx, sum); err != nil || !bytes.Equal(got, data) {
				t.Errorf("blob %d: %v", i, err)
			}
		})
	}
	wg.Wait()
	if seen := types(readAll(t, l, 0, events.Filter{})); seen != "A0" {
		t.Errorf("ReadAll = %s, want only the event and no blobs", seen)
	}
}

func testEraser(t *testing.T, l events.Log) {
	eraser, ok := l.(events.Eraser)
	if !ok {
		t.Skip("this log does not implement events.Eraser")
	}
	st, ctx := l.(events.Stager), timeoutCtx(t)
	durable, pending, kept := events.NewBlob([]byte("durable")), events.NewBlob([]byte("pending")), events.NewBlob([]byte("kept"))
	wantErr(t, "stage", errors.Join(st.Stage(ctx, durable), st.Stage(ctx, kept)), nil)
	mustAppend(t, l, "s", events.Absent, Draft("A"))
	wantErr(t, "stage", st.Stage(ctx, pending), nil)
	for range 2 {
		wantErr(t, "erase", eraser.EraseStaged(ctx, [][32]byte{durable.Sum(), {1}, pending.Sum(), durable.Sum()}), nil)
	}
	wantErr(t, "erase nothing", eraser.EraseStaged(ctx, nil), nil)
	mustAppend(t, l, "s", events.At(0), Draft("B"))
	for _, b := range []events.Blob{durable, pending} {
		_, err := st.Staged(ctx, b.Sum())
		wantErr(t, "after the erasure", err, events.ErrNotFound)
	}
	wantErr(t, "stage again", st.Stage(ctx, pending), nil)
	mustAppend(t, l, "s", events.At(1), Draft("C"))
	for _, b := range []events.Blob{kept, pending} {
		if got, err := st.Staged(ctx, b.Sum()); err != nil || !bytes.Equal(got, b.Data()) {
			t.Errorf("Staged = %q, %v; want %q", got, err, b.Data())
		}
	}
	if seen := types(readAll(t, l, 0, events.Filter{})); seen != "A0 B1 C2" {
		t.Errorf("ReadAll = %s", seen)
	}
}

func testPurger(t *testing.T, l events.Log) {
	purger, ok := l.(events.Purger)
	if !ok {
		t.Skip("this log does not implement events.Purger")
	}
	st, ctx := l.(events.Stager), timeoutCtx(t)
	removed, returning := events.NewBlob([]byte("removed")), events.NewBlob([]byte("returning"))
	wantErr(t, "purge nothing", purger.PurgeStaged(ctx, 7), nil)
	wantErr(t, "stage", errors.Join(st.Stage(ctx, removed), st.Stage(ctx, returning)), nil)
	mustAppend(t, l, "s", events.Absent, Draft("A"))
	wantErr(t, "remove", purger.RemoveStaged(ctx, 7, [][32]byte{removed.Sum(), returning.Sum()}), nil)
	_, err := st.Staged(ctx, removed.Sum())
	wantErr(t, "before the purge", err, events.ErrNotFound)
	wantErr(t, "stage again", st.Stage(ctx, returning), nil)
	mustAppend(t, l, "s", events.At(0), Draft("B"))
	wantErr(t, "purge", purger.PurgeStaged(ctx, 7), nil)
	if got, err := st.Staged(ctx, returning.Sum()); err != nil || !bytes.Equal(got, returning.Data()) {
		t.Errorf("the blob that was staged again is %q: %v", got, err)
	}
}

// testModel makes random appends and compares the log with a map of streams.
func testModel(t *testing.T, l events.Log) {
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 0))
	streams := map[string][]events.Draft{}
	for range soaktest.Size(50, 100, 300) {
		name := fmt.Sprintf("m-%d", rng.IntN(6))
		have := uint64(len(streams[name]))
		evs := make([]events.Draft, 1+rng.IntN(3))
		for i := range evs {
			evs[i] = Draft(fmt.Sprintf("T%d", rng.IntN(3)))
		}
		rev := uint64(rng.IntN(8))
		want, holds := events.At(rev), have == rev+1
		switch rng.IntN(4) {
		case 0:
			want, holds = events.Absent, have == 0
		case 1:
			want, holds = events.Exists, have > 0
		case 2:
			want, holds = events.Any, true
		}
		got, err := l.Append(timeoutCtx(t), name, want, evs...)
		if holds != (err == nil) {
			t.Fatalf("append at %v to %d events: %v", want, have, err)
		}
		if err != nil {
			wantErr(t, "append", err, events.ErrConflict)
			continue
		}
		streams[name] = append(streams[name], evs...)
		if got.Rev != have+uint64(len(evs))-1 {
			t.Fatalf("revision %d after %d events", got.Rev, have)
		}
	}
	seen := map[string]int{}
	for _, r := range readAll(t, l, 0, events.Filter{}) {
		if want := streams[r.Stream][seen[r.Stream]]; want.ID != r.ID || r.Rev != uint64(seen[r.Stream]) {
			t.Fatalf("%s: %v at %d", r.Stream, r.ID, r.Rev)
		}
		seen[r.Stream]++
	}
	for name, evs := range streams {
		rs, err := readStream(t, l, name, events.Span{})
		if err != nil || len(rs) != len(evs) || seen[name] != len(evs) {
			t.Fatalf("%s: %d and %d records, %v, want %d", name, len(rs), seen[name], err, len(evs))
		}
	}
}
