package pebblelog

import "math/bits"

// sieve is a set of hashes that grows by layers. A member's bits lie in one cache line of a layer (Putze, Sanders and
// Singler, 2007). When it is full it claims to have everything.
type sieve struct {
	layers [][]line
	size   int // members that all layers take
	room   int // members that the last layer still takes
	full   bool
}

type line [8]uint64

const (
	lineMembers = 32 // 16 bits each: one stranger in 1,000 passes a layer
	firstSieve  = 1 << 18
	maxSieve    = 1 << 26 // members; 128 MiB
)

// pattern is a bit in each word of a line.
func pattern(h uint64) (p line) {
	h = (h ^ h>>32) * 0x9e3779b97f4a7c15
	for i := range p {
		p[i], h = 1<<(h>>58), h<<6
	}
	return p
}

func lineOf(layer []line, h uint64) *line {
	at, _ := bits.Mul64(h, uint64(len(layer)))
	return &layer[at]
}

func (s *sieve) has(h uint64) bool {
	p := pattern(h)
	for _, layer := range s.layers {
		var missing uint64
		for i, word := range lineOf(layer, h) {
			missing |= p[i] &^ word
		}
		if missing == 0 {
			return true
		}
	}
	return s.full
}

// add reports whether the sieve had the hash.
func (s *sieve) add(h uint64) bool {
	if s.has(h) {
		return true
	}
	if s.room == 0 && s.size >= maxSieve {
		s.layers, s.full = nil, true
		return false
	}
	if s.room == 0 {
		s.grow(min(max(2*s.size, firstSieve), maxSieve-s.size))
	}
	s.room--
	l := lineOf(s.layers[len(s.layers)-1], h)
	for i, bit := range pattern(h) {
		l[i] |= bit
	}
	return false
}

func (s *sieve) grow(members int) {
	s.layers, s.size, s.room = append(s.layers, make([]line, 1+members/lineMembers)), s.size+members, members
}
