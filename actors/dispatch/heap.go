package dispatch

// A heapElement can be ordered and stores its own index in the heap.
type heapElement[T any] interface {
	before(T) bool
	setIndex(i int)
}

// heap is a binary min-heap. Its elements store their index, so they can be reordered and removed
// in place.
type heap[T heapElement[T]] []T

func (h *heap[T]) push(x T) {
	*h = append(*h, x)
	x.setIndex(len(*h) - 1)
	h.up(len(*h) - 1)
}

func (h *heap[T]) remove(i int) {
	s := *h
	last := len(s) - 1
	var none T
	if i != last {
		s[i] = s[last]
		s[i].setIndex(i)
	}
	s[last] = none
	*h = s[:last]
	if i != last {
		h.fix(i)
	}
}

// fix restores the heap order after the element at index i has changed.
func (h *heap[T]) fix(i int) {
	if !h.down(i) {
		h.up(i)
	}
}

func (h *heap[T]) up(i int) {
	s := *h
	for i > 0 {
		parent := (i - 1) / 2
		if !s[i].before(s[parent]) {
			return
		}
		h.swap(i, parent)
		i = parent
	}
}

func (h *heap[T]) down(i int) (moved bool) {
	s := *h
	for {
		child := 2*i + 1
		if child >= len(s) {
			return moved
		}
		if right := child + 1; right < len(s) && s[right].before(s[child]) {
			child = right
		}
		if !s[child].before(s[i]) {
			return moved
		}
		h.swap(i, child)
		i, moved = child, true
	}
}

func (h *heap[T]) swap(i, j int) {
	s := *h
	s[i], s[j] = s[j], s[i]
	s[i].setIndex(i)
	s[j].setIndex(j)
}
