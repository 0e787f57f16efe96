package pebblelog_test

import (
	"slices"
	"testing"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/eventstest"
	"github.com/shardy-network/orchestrator/events/pebblelog"
)

// A log server relies on TryAppendAll to recognise repeats: a client may repeat thousands of appends at once, and waiting
// for a sync for each would exceed its timeout again and again.
func TestTryAppendAll(t *testing.T) {
	l, err := pebblelog.Open(t.TempDir(), pebblelog.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	ctx := t.Context()
	part := func(want events.Expect) events.Batch {
		return events.Batch{Stream: "s", Want: want, Events: []events.Draft{eventstest.Draft("E")}}
	}
	parts := []events.Batch{{Stream: "fence"}, part(events.Absent)}
	want := []events.Appended{{}, {Rev: 0, Pos: 1}}
	for _, step := range []string{"new", "repeated"} {
		if got, ok := l.TryAppendAll(ctx, parts...); !ok || !slices.Equal(got, want) {
			t.Errorf("%s append: %v, %v", step, got, ok)
		}
		if err := l.Synced(ctx); err != nil {
			t.Fatal(err)
		}
	}
	if _, ok := l.TryAppendAll(ctx, events.Batch{Stream: "fence", Want: events.At(0)}, part(events.At(0))); ok {
		t.Error("an append whose condition fails was accepted")
	}
	if _, err := l.Append(ctx, "long", events.Absent, eventstest.Draft("E"), eventstest.Draft("E")); err != nil {
		t.Fatal(err)
	}
	if err := l.Drop(ctx, eventstest.DropOf(t, l, 1, events.Cut{Stream: "long", Keep: 1})); err != nil {
		t.Fatal(err)
	}
	truncated := events.Batch{Stream: "long", Want: events.At(1), Events: []events.Draft{eventstest.Draft("E")}}
	if _, ok := l.TryAppendAll(ctx, truncated); !ok {
		t.Error("an append to a truncated stream was declined")
	}
	if err := l.Delete(ctx, "s", events.Any); err != nil {
		t.Fatal(err)
	}
	if _, ok := l.TryAppendAll(ctx, part(events.At(0))); ok {
		t.Error("an append to a deleted stream was accepted")
	}
	if head, err := l.Head(ctx); err != nil || head != 5 {
		t.Errorf("head %d, %v", head, err)
	}
}
