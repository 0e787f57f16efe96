package esdbserver

// outstanding tracks which events of a persistent subscription are not yet settled (acknowledged,
// skipped or parked). Each event has a key, its revision or position, and keys are added in
// increasing order. The lowest unsettled key is the point from which the subscription must resume.
type outstanding struct {
	items []item
	first uint64 // the number of items[0]; items are numbered in the order in which they are added
	bound uint64 // all lower keys have been added or skipped
}

type item struct {
	key     uint64
	settled bool
}

// add adds an unsettled key and returns its number.
func (o *outstanding) add(key uint64) (number uint64) {
	o.items = append(o.items, item{key: key})
	o.bound = max(o.bound, key+1)
	return o.first + uint64(len(o.items)) - 1
}

// settle marks the item with the given number as settled. It is idempotent.
func (o *outstanding) settle(number uint64) {
	if number < o.first {
		return
	}
	o.items[number-o.first].settled = true
	n := 0
	for n < len(o.items) && o.items[n].settled {
		n++
	}
	o.items = o.items[n:]
	o.first += uint64(n)
}

// low returns the lowest unsettled key, or bound if all keys are settled.
func (o *outstanding) low() uint64 {
	if len(o.items) == 0 {
		return o.bound
	}
	return o.items[0].key
}
