package eventstest

import (
	"bytes"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/events"
)

func testAppend(t *testing.T, l events.Log) {
	head, err := l.Head(timeoutCtx(t))
	if err != nil || !isHead(l, head, 0) {
		t.Fatalf("head of an empty log: %v, %v", head, err)
	}
	skew := time.Second
	if isShared(l) {
		skew = 5 * time.Minute // The server has a clock of its own.
	}
	before := time.Now().Add(-skew)
	a, b := Draft("A"), Draft("B")
	b.JSON, b.Data, b.Meta = true, []byte(`{"b":1}`), nil
	got := mustAppend(t, l, "job-1", events.Absent, a, b)
	if got.Rev != 1 || got.Pos == 0 {
		t.Fatalf("Append = %+v, want revision 1 and a position", got)
	}
	other := mustAppend(t, l, "job-2", events.Absent, Draft("C"))
	if other.Rev != 0 || other.Pos <= got.Pos {
		t.Fatalf("Append = %+v, want revision 0 at a position after %+v", other, got)
	}
	if head, err = l.Head(timeoutCtx(t)); err != nil || !isHead(l, head, other.Pos) {
		t.Fatalf("head %v, %v, want %v", head, err, other.Pos)
	}
	rs, err := readStream(t, l, "job-1", events.Span{})
	if err != nil || len(rs) != 2 {
		t.Fatalf("Read = %v, %v; want 2 records", rs, err)
	}
	for i, want := range []events.Draft{a, b} {
		r := rs[i]
		if r.ID != want.ID || r.Type != want.Type || r.JSON != want.JSON || !bytes.Equal(r.Data, want.Data) || !bytes.Equal(r.Meta, want.Meta) {
			t.Errorf("read %+v, wrote %+v", r.Draft, want)
		}
		if r.Stream != "job-1" || r.Rev != uint64(i) || r.Pos == 0 || r.Pos > got.Pos {
			t.Errorf("record has stream %s, revision %d, position %d", r.Stream, r.Rev, r.Pos)
		}
		if r.Time.Before(before) || r.Time.After(time.Now().Add(skew)) || r.Time.Location() != time.UTC {
			t.Errorf("record time %v is not the current time in UTC", r.Time)
		}
	}
	_, err = readStream(t, l, "job-3", events.Span{})
	wantErr(t, "missing stream", err, events.ErrNotFound)
	if seen := types(readAll(t, l, 0, events.Filter{})); seen != "A0 B1 C0" {
		t.Errorf("ReadAll = %s", seen)
	}
	if seen := types(readAll(t, l, got.Pos, events.Filter{})); seen != "C0" {
		t.Errorf("ReadAll after the first append = %s", seen)
	}
	if seen := readAll(t, l, other.Pos, events.Filter{}); len(seen) != 0 {
		t.Errorf("after the head: %v", seen)
	}
}

func testExpectations(t *testing.T, l events.Log) {
	mustAppend(t, l, "two", events.Absent, Draft("A"), Draft("B"))
	for _, c := range []struct {
		stream string
		want   events.Expect
		got    events.Expect // expected Conflict.Got; Any means no conflict
	}{
		{"two", events.Absent, events.At(1)},
		{"two", events.At(0), events.At(1)},
		{"two", events.At(2), events.At(1)},
		{"two", events.At(1<<64 - 1), events.At(1)},
		{"none", events.At(0), events.Absent},
		{"none", events.At(1<<64 - 1), events.Absent},
		{"none", events.Exists, events.Absent},
		{"two", events.At(1), events.Any},
		{"two", events.Exists, events.Any},
		{"two", events.Any, events.Any},
		{"new", events.Any, events.Any},
	} {
		_, err := l.Append(timeoutCtx(t), c.stream, c.want, Draft("C"))
		if c.got == events.Any {
			if err != nil {
				t.Errorf("%s %v: %v", c.stream, c.want, err)
			}
			continue
		}
		var conflict *events.Conflict
		if !errors.As(err, &conflict) || !errors.Is(err, events.ErrConflict) {
			t.Errorf("%s %v: %v", c.stream, c.want, err)
			continue
		}
		if conflict.Stream != c.stream || conflict.Want != c.want || conflict.Got != c.got {
			t.Errorf("%s %v: %v", c.stream, c.want, conflict)
		}
	}
	rs, err := readStream(t, l, "two", events.Span{})
	if err != nil || types(rs) != "A0 B1 C2 C3 C4" {
		t.Errorf("Read = %s, %v", types(rs), err)
	}
}

func testRepeat(t *testing.T, l events.Log) {
	a, b, c := Draft("A"), Draft("B"), Draft("C")
	first := mustAppend(t, l, "s", events.Absent, a, b)
	if again := mustAppend(t, l, "s", events.Absent, a, b); again != first {
		t.Errorf("repeat of the first append: %+v, first %+v", again, first)
	}
	second := mustAppend(t, l, "s", events.At(1), c)
	mustAppend(t, l, "s", events.At(2), Draft("D"))
	if again := mustAppend(t, l, "s", events.At(1), c); again != second {
		t.Errorf("repeat after later appends: %+v, first %+v", again, second)
	}
	if again := mustAppend(t, l, "s", events.Absent, a, b); again != first {
		t.Errorf("late repeat of the first append: %+v, first %+v", again, first)
	}
	for _, no := range []struct {
		what string
		want events.Expect
		evs  []events.Draft
	}{
		{"same ids, another expectation", events.At(0), []events.Draft{c}},
		{"same event followed by new ones", events.At(1), []events.Draft{c, Draft("E"), Draft("F")}},
		{"same events in another order", events.Absent, []events.Draft{b, a}},
		{"another event at the same revision", events.At(1), []events.Draft{Draft("C")}},
	} {
		_, err := l.Append(timeoutCtx(t), "s", no.want, no.evs...)
		wantErr(t, no.what, err, events.ErrConflict)
	}
	rs, err := readStream(t, l, "s", events.Span{})
	if err != nil || types(rs) != "A0 B1 C2 D3" {
		t.Errorf("Read = %s, %v", types(rs), err)
	}
}

func testLimits(t *testing.T, l events.Log) {
	big := Draft("Bé𝄞") // This type counts as 8 bytes, its size in UTF-16.
	big.Data, big.Meta = make([]byte, events.MaxAppendBytes-18), make([]byte, 10)
	mustAppend(t, l, "big", events.Absent, big)
	over, many := big, make([]events.Draft, events.MaxAppendEvents+1)
	over.ID, over.Meta = NewID(), make([]byte, 11)
	for i := range many {
		many[i] = events.Draft{ID: NewID(), Type: "A"}
	}
	mustAppend(t, l, "many", events.Absent, many[1:]...)
	noID, noType, longType, badType := Draft("A"), Draft(""), Draft(strings.Repeat("t", events.MaxTypeName+1)), Draft("A\xff")
	noID.ID = events.ID{}
	mustAppend(t, l, strings.Repeat("n", longestName(l)), events.Absent, Draft(strings.Repeat("t", events.MaxTypeName)))
	for _, c := range []struct {
		what, stream string
		evs          []events.Draft
		err          error
	}{
		{"too many bytes", "s", []events.Draft{over}, events.ErrTooLarge},
		{"too many bytes in several events", "s", []events.Draft{big, Draft("A")}, events.ErrTooLarge},
		{"too many events", "s", many, events.ErrTooLarge},
		{"no events", "s", nil, events.ErrInvalid},
		{"no id", "s", []events.Draft{noID}, events.ErrInvalid},
		{"no type", "s", []events.Draft{noType}, events.ErrInvalid},
		{"long type", "s", []events.Draft{longType}, events.ErrInvalid},
		{"type that is not UTF-8", "s", []events.Draft{badType}, events.ErrInvalid},
		{"no stream", "", []events.Draft{Draft("A")}, events.ErrInvalid},
		{"long stream", strings.Repeat("n", longestName(l)+1), []events.Draft{Draft("A")}, events.ErrInvalid},
		{"control character in the stream", "a\x00b", []events.Draft{Draft("A")}, events.ErrInvalid},
	} {
		_, err := l.Append(timeoutCtx(t), c.stream, events.Any, c.evs...)
		wantErr(t, c.what, err, c.err)
	}
	wantErr(t, "delete with an empty stream name", l.Delete(timeoutCtx(t), "", events.Any), events.ErrInvalid)
	_, err := readStream(t, l, "s", events.Span{})
	wantErr(t, "nothing was written", err, events.ErrNotFound)
}

func testBuffersAreCopied(t *testing.T, l events.Log) {
	d := Draft("A")
	mustAppend(t, l, "s", events.Absent, d)
	want := string(d.Data)
	d.Data[0], d.Meta[0] = '!', '!'
	ctx := timeoutCtx(t)
	for range 2 {
		rs, err := readStream(t, l, "s", events.Span{})
		if err != nil || string(rs[0].Data) != want {
			t.Fatalf("Read after modifying the buffers = %q, %v", rs[0].Data, err)
		}
		rs[0].Data[0], rs[0].Meta[0] = '!', '!'
		rs = readAll(t, l, 0, events.Filter{})
		if string(rs[0].Data) != want {
			t.Fatalf("%q", rs[0].Data)
		}
		rs[0].Data[0] = '!'
		_ = append(rs[0].Meta, "more"...)
		for tick, err := range l.Tail(ctx, 0, events.Filter{}) {
			if err == nil && tick.Event == nil {
				continue
			}
			if err != nil || string(tick.Event.Data) != want {
				t.Fatalf("Tail after modifying the buffers = %+v, %v", tick, err)
			}
			tick.Event.Data[0] = '!'
			break
		}
	}
}

func testDelete(t *testing.T, l events.Log) {
	a := Draft("A")
	mustAppend(t, l, "s", events.Absent, a, Draft("B"))
	mustAppend(t, l, "other", events.Absent, Draft("C"))
	wantErr(t, "delete at another revision", l.Delete(timeoutCtx(t), "s", events.At(7)), events.ErrConflict)
	wantErr(t, "delete of a missing stream", l.Delete(timeoutCtx(t), "none", events.Any), events.ErrNotFound)
	if err := l.Delete(timeoutCtx(t), "s", events.At(1)); err != nil {
		t.Fatal(err)
	}
	_, err := readStream(t, l, "s", events.Span{})
	wantErr(t, "read after delete", err, events.ErrNotFound)
	_, err = readStream(t, l, "s", events.Span{Back: true})
	wantErr(t, "read back after delete", err, events.ErrNotFound)
	_, err = l.Append(timeoutCtx(t), "s", events.Exists, Draft("D"))
	wantErr(t, "append to a deleted stream that expects Exists", err, events.ErrConflict)
	wantErr(t, "delete twice", l.Delete(timeoutCtx(t), "s", events.Any), events.ErrNotFound)

	again := mustAppend(t, l, "s", events.Absent, Draft("E"))
	if again.Rev != 2 {
		t.Errorf("recreated at revision %d, want 2", again.Rev)
	}
	mustAppend(t, l, "s", events.At(2), Draft("F"))
	for _, span := range []events.Span{{}, {From: 1}, {From: 2}} {
		if rs, err := readStream(t, l, "s", span); err != nil || types(rs) != "E2 F3" {
			t.Errorf("%+v after recreation: %s, %v", span, types(rs), err)
		}
	}
	if rs, err := readStream(t, l, "s", events.Span{Back: true}); err != nil || types(rs) != "F3 E2" {
		t.Errorf("backward read after recreation: %s, %v", types(rs), err)
	}
	if rs, err := readStream(t, l, "s", events.Span{From: 9}); err != nil || len(rs) != 0 {
		t.Errorf("beyond the end: %s, %v", types(rs), err)
	}
	if err := l.Delete(timeoutCtx(t), "s", events.Exists); err != nil {
		t.Fatal(err)
	}
	if again := mustAppend(t, l, "s", events.Any, Draft("G")); again.Rev != 4 {
		t.Errorf("recreated again at revision %d, want 4", again.Rev)
	}
	if rs, err := readStream(t, l, "other", events.Span{}); err != nil || types(rs) != "C0" {
		t.Errorf("another stream: %s, %v", types(rs), err)
	}
	// A deleted stream matches both Absent and its last revision.
	if err := l.Delete(timeoutCtx(t), "s", events.At(4)); err != nil {
		t.Fatal(err)
	}
	_, err = l.Append(timeoutCtx(t), "s", events.At(3), Draft("H"))
	wantErr(t, "append before the last revision", err, events.ErrConflict)
	if again := mustAppend(t, l, "s", events.At(4), Draft("H")); again.Rev != 5 {
		t.Errorf("recreated at revision %d, want 5", again.Rev)
	}
}
