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
	for i := range maxEventsWithoutSpace / 3 {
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
