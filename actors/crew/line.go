package crew

// maxKept is for how many values an empty line keeps room.
const maxKept = 4096

// Line is a queue, first in, first out, that uses its memory again and needs none for a single value. The zero value is empty.
// It MUST NOT be copied, and is not safe for concurrent use.
type Line[T any] struct {
	values []T // those from next on wait
	next   int
	single [1]T
}

// Len is how many values wait.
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

// Pop takes the first value. There must be one.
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
