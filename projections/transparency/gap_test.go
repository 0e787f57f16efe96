package transparency

import (
	"errors"
	"reflect"
	"slices"
	"testing"

	"golang.org/x/mod/sumdb/tlog"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// gapOf returns the gap of the records from first up to end, which is cut at the signed sizes.
func gapOf(s *sliceLog, first, end int64, signed ...int64) Gap {
	g := Gap{First: first}
	for i := first; i < end; i++ {
		g.AddRecord(&s.records[i], slices.Contains(signed, i+1))
	}
	return g
}

func encode(m proto.Message) []byte {
	data, err := proto.Marshal(m)
	if err != nil {
		panic(err)
	}
	return data
}

func TestGapHasLargestSubtrees(t *testing.T) {
	t.Parallel()
	s := newSliceLog(1030)
	want := referenceOf(t, s)
	for _, c := range []struct {
		name       string
		first, end int64
		signed     []int64
		heights    []byte
	}{
		{name: "one leaf", first: 5, end: 6, heights: []byte{0}},
		{name: "neighbours that are not siblings", first: 1, end: 3, heights: []byte{0, 0}},
		{name: "unaligned ends", first: 3, end: 15, heights: []byte{0, 2, 2, 1, 0}},
		{name: "none exceeds a tile", first: 0, end: 1025, heights: []byte{8, 8, 8, 8, 0}},
		{name: "cut at a checkpoint", first: 0, end: 8, signed: []int64{3}, heights: []byte{1, signedBit, 0, 2}},
		{name: "checkpoint at the end", first: 0, end: 8, signed: []int64{8}, heights: []byte{signedBit | 3}},
	} {
		g := gapOf(s, c.first, c.end, c.signed...)
		if got := g.Message().Heights; !slices.Equal(got, c.heights) || g.End() != c.end {
			t.Errorf("%s: heights %v up to %d, want %v", c.name, got, g.End(), c.heights)
		}
		at := c.first
		for _, sub := range g.Subtrees {
			hashes, err := want.ReadHashes([]int64{tlog.StoredHashIndex(sub.Height, at>>sub.Height)})
			if err != nil || hashes[0] != sub.Hash {
				t.Errorf("%s: wrong hash at leaf %d: %v", c.name, at, err)
			}
			at += 1 << sub.Height
		}
		if parsed, _, err := ParseGap(encode(g.Message())); err != nil || !reflect.DeepEqual(parsed, g) {
			t.Errorf("%s: parsed %+v, %v", c.name, parsed, err)
		}
	}
}

func TestJoinedGapsEqualOneGap(t *testing.T) {
	t.Parallel()
	s := newSliceLog(600)
	want := gapOf(s, 3, 600, 77, 256, 300)
	for cut := int64(4); cut < 600; cut++ {
		g := gapOf(s, 3, cut, 77, 256, 300)
		g.AddGap(gapOf(s, cut, 600, 77, 256, 300))
		if !reflect.DeepEqual(g, want) {
			t.Fatalf("joining at leaf %d gives other subtrees", cut)
		}
	}
}

func TestParseGapRefusesMalformedData(t *testing.T) {
	t.Parallel()
	hash := make([]byte, tlog.HashSize)
	for name, data := range map[string][]byte{
		"not a message": {0xff},
		"empty":         nil,
		"short hash":    encode(&eventv1.HistoryGap{Heights: []byte{0}, Hashes: hash[1:]}),
		"too high":      encode(&eventv1.HistoryGap{Heights: []byte{9}, Hashes: hash}),
		"unaligned":     encode(&eventv1.HistoryGap{First: 2, Heights: []byte{2}, Hashes: hash}),
		"too late":      encode(&eventv1.HistoryGap{First: MaxSize + 1, Heights: []byte{0}, Hashes: hash}),
	} {
		if _, _, err := ParseGap(data); !errors.Is(err, events.ErrCorrupt) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// Every gap that is accepted survives encoding, and can be added to a tree of the right size.
func FuzzParseGap(f *testing.F) {
	s := newSliceLog(600)
	for _, g := range []Gap{gapOf(s, 0, 1), gapOf(s, 3, 600, 77)} {
		f.Add(encode(g.Message()))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		g, _, err := ParseGap(data)
		if err != nil {
			return
		}
		if again, _, err := ParseGap(encode(g.Message())); err != nil || !reflect.DeepEqual(again, g) {
			t.Fatalf("parsed %+v, then %+v, %v", g, again, err)
		}
		if g.First > 2*tileWidth {
			return
		}
		var e edge
		var frontier Frontier
		for i := range int(g.First) {
			e.add(leafOf(i), nil)
			frontier.Add(leafOf(i))
		}
		r := (&events.Gap{Last: 1, Data: data}).Record(1)
		c := counter{next: e.size}
		err = c.count(&r, tlog.Hash{}, func(p piece) error {
			e.put(p, nil)
			return nil
		})
		if err := errors.Join(err, frontier.AddRecord(&r, nil)); err != nil || e.size != g.End() || e.root() != frontier.Root() {
			t.Fatalf("%d leaves, want %d with equal roots: %v", e.size, g.End(), err)
		}
	})
}
