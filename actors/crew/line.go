package crew

// maxKept is the largest capacity, in values, that a Line keeps when it becomes empty. A larger
// buffer is freed.
const maxKept = 4096

// A Line is a first-in, first-out queue that reuses its memory, and does not allocate while it
// holds at most one value. The zero value is an empty queue. A Line MUST NOT be copied, and is not
// safe for concurrent use.
type Line[T any] struct {
	values []T // values[next:] are queued
	next   int
	single [1]T
}

// Len returns the number of queued values.
func (l *Line[T]) Len() int { return len(l.values) - l.next }

// Push adds a value at the end.
func (l *Line[T]) Push(v T) {
	old := l.values
	switch {
	case old == nil:
		l.values = l.single[:0]
	case len(old) < cap(old):
	case 2*l.next >= len(old):
		l.values, l.next = old[:copy(old, old[l.next:])], 0
		clear(old[len(l.values):])
	default:
		l.values, l.next = append(make([]T, 0, 2*len(old)), old[l.next:]...), 0
		clear(l.single[:])
	}
	l.values = append(l.values, v)
}

// Pop removes and returns the first value. The queue must not be empty.
func (l *Line[T]) Pop() (v T) {
	v, l.values[l.next] = l.values[l.next], v
	if l.next++; l.next == len(l.values) {
		l.values, l.next = l.values[:0], 0
		if cap(l.values) > maxKept {
			l.values = nil
		}
	}
	return v
}
