package holdings

import (
	"errors"
	"fmt"
	"testing"
)

func TestLongCatchUpWaitsForSpace(t *testing.T) {
	x := newFixture(t)
	var left int64
	x.LimitSpace(func() int64 { return left })
	x.verified("first", "ann", "in", "out")
	x.wantStored(map[string]uint64{"ann": 5})
	for i := range maxEventsWithoutSpace/3 + 1 { // Each job has three indexed events.
		x.verified(fmt.Sprint(i), "bob", "in", "out")
	}
	for range 2 {
		if _, err := x.Postponed(t.Context()); !errors.Is(err, ErrNoSpace) {
			t.Fatalf("on a full disk: %v, want ErrNoSpace", err)
		}
	}
	left = 1
	x.wantStored(map[string]uint64{"ann": 5, "bob": 5})
}

func TestCurrentIndexKeepsAnsweringOnAFullDisk(t *testing.T) {
	x := newFixture(t)
	x.LimitSpace(func() int64 { return 0 })
	for i := range maxEventsWithoutSpace / 2 {
		x.verified(fmt.Sprint(i), "bob", "in", "out")
		if i%500 > 0 {
			continue
		}
		if _, err := x.Postponed(t.Context()); err != nil {
			t.Fatalf("after %d jobs: %v", i, err)
		}
	}
}

func TestPrepareCatchesUpOnlyAtTheLastChance(t *testing.T) {
	x := newFixture(t)
	x.verified("first", "ann", "in", "out")
	const events = 3
	for _, c := range []struct {
		free     int64
		advances bool
	}{{events*bytesPerEvent - 1, false}, {2 * events * bytesPerEvent, false}, {events * bytesPerEvent, true}} {
		err := x.Prepare(t.Context(), events, c.free)
		if at, _ := x.Reading(); err != nil || (at > 0) != c.advances {
			t.Errorf("with %d free bytes, the index is at position %d: %v", c.free, at, err)
		}
	}
}
