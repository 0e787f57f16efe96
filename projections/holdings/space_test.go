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
