package dispatch

// swapRemove removes element i from an unordered list in constant time, by moving the last element
// into its place. index returns the field in which an element stores its position in this list.
func swapRemove[T any](list []*T, i int, index func(*T) *int) []*T {
	last := len(list) - 1
	list[i] = list[last]
	*index(list[i]) = i
	list[last] = nil
	return list[:last]
}
