package eventstest

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
)

// DropOf returns the drop with the given number that makes the cuts in a log. Each gap also takes in the adjacent
// earlier gaps, and its data names its positions. The announcement goes to the stream "drops".
func DropOf(t *testing.T, l events.Log, number uint64, cuts ...events.Cut) events.Drop {
	t.Helper()
	d := events.Drop{
		Number:       number,
		Announcement: events.Batch{Stream: "drops", Want: events.Any, Events: []events.Draft{Draft("Dropped")}},
		Cuts:         cuts,
		Base:         [][]byte{fmt.Append(nil, "base ", number)},
	}
	keep := map[string]uint64{}
	for _, c := range cuts {
		keep[c.Stream] = c.Keep
	}
	var run events.Gap
	changed := false
	endRun := func(at events.Position) {
		if changed {
			run.Data = fmt.Append(nil, run.After, "-", run.Last)
			d.Gaps = append(d.Gaps, run)
		}
		run = events.Gap{After: at}
		changed = false
	}
	for _, r := range readAll(t, l, 0, events.Filter{Types: []string{""}}) {
		if !r.IsGap() && r.Rev >= keep[r.Stream] {
			endRun(r.Pos)
			continue
		}
		run.Last = r.Pos
		run.Time = r.Time
		changed = changed || !r.IsGap()
	}
	endRun(0)
	return d
}

// RandomCuts returns cuts for some of a log's streams, of which each is dropped as a whole or truncated.
func RandomCuts(t *testing.T, l events.Log, rng *rand.Rand) (cuts []events.Cut) {
	t.Helper()
	seen := map[string]bool{}
	for _, r := range readAll(t, l, 0, events.Filter{}) {
		if seen[r.Stream] || r.IsGap() {
			continue
		}
		seen[r.Stream] = true
		last, err := readStream(t, l, r.Stream, events.Span{Back: true, Limit: 1})
		if err != nil {
			t.Fatal(err)
		}
		keep := r.Rev + rng.Uint64N(last[0].Rev-r.Rev+1)
		switch {
		case rng.IntN(3) > 0 && r.Stream != "drops":
			cuts = append(cuts, events.Cut{Stream: r.Stream, Keep: last[0].Rev + 1, Whole: true})
		case keep > r.Rev:
			cuts = append(cuts, events.Cut{Stream: r.Stream, Keep: keep})
		}
	}
	return cuts
}

// wantStreams checks a read of several streams. want lists the records in the order of the log.
func wantStreams(t *testing.T, l events.Log, want string, names ...string) {
	t.Helper()
	var got []events.Record
	for r, err := range logread.Streams(timeoutCtx(t), l, names) {
		if err != nil {
			t.Fatal(err)
		}
		got = append(got, r)
	}
	slices.SortFunc(got, func(a, b events.Record) int { return cmp.Compare(a.Pos, b.Pos) })
	if types(got) != want {
		t.Fatalf("the streams %q have %q, want %q", names, types(got), want)
	}
}

func testDropper(t *testing.T, l events.Log) {
	dropper, ok := l.(events.Dropper)
	if !ok {
		t.Skip("this log does not implement events.Dropper")
	}
	ctx := timeoutCtx(t)
	wantLog := func(want string) {
		t.Helper()
		if got := types(readAll(t, l, 0, events.Filter{})); got != want {
			t.Fatalf("the log has %q, want %q", got, want)
		}
	}
	wantStream := func(name, want string) {
		t.Helper()
		got, err := readStream(t, l, name, events.Span{})
		if types(got) != want || (want == "") != errors.Is(err, events.ErrNotFound) {
			t.Fatalf("stream %s has %q (%v), want %q", name, types(got), err, want)
		}
	}
	mustAppend(t, l, "old", events.Absent, Draft("O"), Draft("O"))
	mustAppend(t, l, "long", events.Absent, Draft("L"))
	live := mustAppend(t, l, "live", events.Absent, Draft("K"))
	mustAppend(t, l, "long", events.At(0), Draft("L"), Draft("L"))
	wantStream(events.BaseStream, "")
	for _, reserved := range []string{events.BaseStream, events.GapStream} {
		_, err := l.Append(ctx, reserved, events.Any, Draft(events.GapType))
		wantErr(t, "an append to "+reserved, err, events.ErrInvalid)
	}

	cuts := []events.Cut{{Stream: "old", Keep: 2, Whole: true}, {Stream: "long", Keep: 2}, {Stream: "copied", Keep: 7}}
	limited, ok := l.(interface{ DropsPermanently() bool })
	permanent := ok && limited.DropsPermanently()
	if permanent {
		wantErr(t, "a cut of a missing stream", dropper.Drop(ctx, DropOf(t, l, 1, cuts...)), events.ErrUnsupported)
		cuts = cuts[:2]
	}
	for what, c := range map[string]struct {
		change func(*events.Drop)
		err    error
	}{
		"a stream that has grown":         {func(d *events.Drop) { d.Cuts[0].Keep = 1 }, events.ErrConflict},
		"a stream that is shorter":        {func(d *events.Drop) { d.Cuts[0].Keep = 3 }, events.ErrConflict},
		"a truncation of every event":     {func(d *events.Drop) { d.Cuts[1].Keep = 3 }, events.ErrConflict},
		"an unexpected announcement":      {func(d *events.Drop) { d.Announcement.Want = events.At(0) }, events.ErrConflict},
		"a gap over an event that stays":  {func(d *events.Drop) { d.Gaps[0].Last = live.Pos }, events.ErrInvalid},
		"an event that no gap stands for": {func(d *events.Drop) { d.Gaps = d.Gaps[:1] }, events.ErrInvalid},
	} {
		d := DropOf(t, l, 1, cuts[0], cuts[1])
		c.change(&d)
		if err := dropper.Drop(ctx, d); !errors.Is(err, c.err) {
			t.Fatalf("a drop with %s: %v, want %v", what, err, c.err)
		}
		wantLog("O0 O1 L0 K0 L1 L2")
	}

	wantStreams(t, l, "O0 O1 L0 L1 L2", "old", "missing", "long")
	first := DropOf(t, l, 1, cuts...)
	first.Base = append(first.Base, []byte("more"))
	if err := dropper.Drop(ctx, first); err != nil {
		t.Fatal(err)
	}
	wantLog("HistoryGap1 K0 HistoryGap1 L2 Dropped0")
	wantStream("old", "")
	wantStream("long", "L2")
	wantStreams(t, l, "L2", "old", "long", "copied")
	wantStream(events.BaseStream, "HistoryBase0 HistoryBase1")
	if got := readAll(t, l, 0, events.Filter{Types: []string{"K"}}); len(got) != 1 || got[0].Pos != live.Pos {
		t.Fatalf("the event that stays is now %+v, but had position %d", got, live.Pos)
	}
	if got := types(readAll(t, l, 0, events.Filter{Types: []string{"K"}}.WithGaps())); got != "HistoryGap1 K0 HistoryGap1" {
		t.Fatalf("a filter with gaps yields %q", got)
	}
	if err := dropper.Drop(ctx, DropOf(t, l, 1)); !errors.Is(err, events.ErrConflict) {
		t.Fatalf("a second drop with the same number: %v", err)
	}

	if err := dropper.Drop(ctx, DropOf(t, l, 2, events.Cut{Stream: "live", Keep: 1, Whole: true})); err != nil {
		t.Fatal(err)
	}
	if permanent {
		_, err := l.Append(ctx, "old", events.Absent, Draft("O"))
		wantErr(t, "an append to a dropped stream", err, events.ErrDeleted)
		mustAppend(t, l, "long", events.At(2), Draft("L"))
		wantLog("HistoryGap2 L2 Dropped0 Dropped1 L3")
		wantStreams(t, l, "L2 L3", "old", "live", "long", "copied")
	} else {
		mustAppend(t, l, "old", events.Absent, Draft("O"))
		mustAppend(t, l, "long", events.At(2), Draft("L"))
		mustAppend(t, l, "copied", events.At(6), Draft("C"))
		wantLog("HistoryGap2 L2 Dropped0 Dropped1 O0 L3 C7")
		wantStream("copied", "C7")
		wantStreams(t, l, "L2 O0 L3 C7", "old", "live", "long", "copied")
	}
	wantStream(events.BaseStream, "HistoryBase0")
	// A reader that has stopped at a dropped record must learn of the gap.
	if got := readAll(t, l, live.Pos, events.Filter{}); !got[0].IsGap() {
		t.Fatalf("a read from within a gap yields %q", types(got))
	}

	unannounced := events.Drop{Number: 1, Base: [][]byte{{1}, {2}, {3}}}
	if permanent {
		wantErr(t, "an unannounced drop", dropper.Drop(ctx, unannounced), events.ErrUnsupported)
		return
	}
	if err := dropper.Drop(ctx, unannounced); !errors.Is(err, events.ErrConflict) {
		t.Fatalf("an unannounced drop with an earlier number: %v", err)
	}
	unannounced.Number = 2
	if err := dropper.Drop(ctx, unannounced); err != nil {
		t.Fatalf("an unannounced drop with the same number: %v", err)
	}
	wantStream(events.BaseStream, "HistoryBase0 HistoryBase1 HistoryBase2")
}
