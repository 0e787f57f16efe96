package openwork

import "sort"

// table holds rows by ID, ordered by the log position at which they were added.
type table[T any] struct {
	rows map[string]row[T]
	// order lists the rows by ascending log position. Entries for removed or replaced rows are
	// skipped, and are compacted away when there are many.
	order []orderEntry
}

type row[T any] struct {
	v  T      // placed first, because Go pads a struct that ends in a zero-size field, and T is often struct{}
	at uint64 // log position; increasing, and unique except in Work.chunks and Work.refuted
}

type orderEntry struct {
	at uint64
	id string
}

func newTable[T any]() table[T] { return table[T]{rows: make(map[string]row[T])} }

// add appends a row, replacing any earlier row with the same ID.
func (t *table[T]) add(id string, at uint64, v T) {
	t.rows[id] = row[T]{v, at}
	t.order = append(t.order, orderEntry{at, id})
	if len(t.order) > 2*len(t.rows)+1024 {
		live := t.order[:0]
		for _, p := range t.order {
			if t.rows[p.id].at == p.at {
				live = append(live, p)
			}
		}
		clear(t.order[len(live):])
		t.order = live
	}
}

func (t *table[T]) get(id string) (T, bool) {
	r, ok := t.rows[id]
	return r.v, ok
}

func (t *table[T]) remove(id string) { delete(t.rows, id) }

// newest yields the rows added before the given position, newest first. If before is 0, it yields
// all rows.
func (t *table[T]) newest(before uint64, yield func(id string, at uint64, v T) bool) {
	n := len(t.order)
	if before > 0 {
		n = sort.Search(n, func(i int) bool { return t.order[i].at >= before })
	}
	for i := n - 1; i >= 0; i-- {
		p := t.order[i]
		if r, ok := t.rows[p.id]; ok && r.at == p.at && !yield(p.id, p.at, r.v) {
			return
		}
	}
}

// oldest yields all rows, oldest first.
func (t *table[T]) oldest(yield func(id string, at uint64, v T) bool) {
	for _, p := range t.order {
		if r, ok := t.rows[p.id]; ok && r.at == p.at && !yield(p.id, p.at, r.v) {
			return
		}
	}
}

// ids returns the IDs of all rows, oldest first.
func (t *table[T]) ids() []string {
	ids := make([]string, 0, len(t.rows))
	t.oldest(func(id string, _ uint64, _ T) bool {
		ids = append(ids, id)
		return true
	})
	return ids
}
