package fanout

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/shardy-network/orchestrator/events"
)

type item struct {
	pos  events.Position
	size int
}

func totalSize(items []item) (n int) {
	for _, it := range items {
		n += it.size
	}
	return n
}

// checkCursor checks that exactly the wanted items follow c.
func checkCursor(t *rapid.T, w *Window[item], c Cursor, want []item) {
	if n, bytes := w.Backlog(c); n != len(want) || bytes != totalSize(want) {
		t.Fatalf("Backlog = %d items, %d bytes; want %d, %d", n, bytes, len(want), totalSize(want))
	}
	var got []item
	for it, ok := w.Next(&c); ok; it, ok = w.Next(&c) {
		got = append(got, it)
	}
	if !slices.Equal(got, want) || c != w.EndCursor() {
		t.Fatalf("read %v up to cursor %v, want %v up to %v", got, c, want, w.EndCursor())
	}
}

// TestWindowMatchesModel applies random operations to a window and to a plain slice.
func TestWindowMatchesModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		maxItems, maxBytes := rapid.IntRange(1, 70).Draw(t, "maxItems"), rapid.IntRange(1, 1000).Draw(t, "maxBytes")
		w := NewWindow[item](maxItems, maxBytes)
		var (
			all        []item // all[first:] are in the window
			first      int
			start, end events.Position
			cursor     Cursor // precedes all[read]
			read       int
		)
		evict := func() { start, first = all[first].pos, first+1 }
		t.Repeat(map[string]func(*rapid.T){
			"append": func(t *rapid.T) {
				for _, size := range rapid.SliceOfN(rapid.IntRange(0, 20), 1, 30).Draw(t, "sizes") {
					end += events.Position(1 + size%3)
					w.Append(item{end, size}, end, size)
					all = append(all, item{end, size})
					for len(all)-first > 1 && (len(all)-first > maxItems || totalSize(all[first:]) > maxBytes) {
						evict()
					}
				}
			},
			"advance": func(t *rapid.T) {
				pos := events.Position(rapid.Uint64Range(0, uint64(end)+5).Draw(t, "pos"))
				w.Advance(pos)
				end = max(end, pos)
			},
			"seek": func(t *rapid.T) {
				after := (end + 2) - events.Position(rapid.Uint64Range(0, uint64(end)+2).Draw(t, "back"))
				c, ok := w.Seek(after)
				if ok != (after >= start) {
					t.Fatalf("Seek(%d) reports %v for a window that starts after %d", after, ok, start)
				}
				if ok {
					for cursor, read = c, first; read < len(all) && all[read].pos <= after; {
						read++
					}
				}
			},
			"release": func(*rapid.T) {
				for w.Release(cursor); first < read; {
					evict()
				}
			},
			"reset": func(t *rapid.T) {
				start = events.Position(rapid.Uint64Range(0, 100).Draw(t, "at"))
				w.Reset(start)
				end, first, cursor, read = start, len(all), w.EndCursor(), len(all)
			},
			"": func(t *rapid.T) {
				oldest, ok := w.Seek(start)
				if !ok || w.End() != end {
					t.Fatalf("Seek(%d) reports %v and End = %d; want true and %d", start, ok, w.End(), end)
				}
				checkCursor(t, w, oldest, all[first:])
				if w.Holds(cursor) != (read >= first) {
					t.Fatalf("Holds = %v for item %d; the oldest item is %d", w.Holds(cursor), read, first)
				}
				if read >= first {
					checkCursor(t, w, cursor, all[read:])
				}
			},
		})
	})
}

func TestEvictedItemsAreNotRetained(t *testing.T) {
	w := NewWindow[*int](3, 100)
	for pos := range events.Position(40) {
		w.Append(new(int), pos+1, 1)
	}
	w.Release(w.EndCursor())
	if slices.ContainsFunc(w.ring, func(e entry[*int]) bool { return e.item != nil }) {
		t.Error("the ring still refers to an evicted item")
	}
}

func TestWakeClosesOnlyEarlierChannels(t *testing.T) {
	closed := func(c <-chan struct{}) bool {
		select {
		case <-c:
			return true
		default:
			return false
		}
	}
	w := NewWindow[int](1, 1)
	if n := w.Wake(); n != 0 {
		t.Errorf("Wake without waiters = %d, want 0", n)
	}
	a, b := w.Wait(), w.Wait()
	w.Append(0, 1, 1)
	if closed(a) {
		t.Error("a reader was woken before Wake")
	}
	if n := w.Wake(); n != 2 || !closed(a) || !closed(b) {
		t.Errorf("Wake = %d, channels closed: %v, %v; want 2 and both closed", n, closed(a), closed(b))
	}
	if closed(w.Wait()) {
		t.Error("Wait returned a closed channel after Wake")
	}
}

func TestFullWindowDoesNotAllocate(t *testing.T) {
	w := NewWindow[int](64, 1<<20)
	step := func() {
		for range 100 {
			before := w.End()
			w.Append(0, before+1, 1)
			w.Wake()
			c, _ := w.Seek(before)
			w.Next(&c)
		}
	}
	if n := testing.AllocsPerRun(10, step); n != 0 {
		t.Errorf("appending and reading allocated %v times, want 0", n)
	}
}
