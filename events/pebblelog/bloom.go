package pebblelog

import "math/bits"

// A bloomFilter is a blocked Bloom filter of 64-bit hashes that grows by adding layers. All bits of
// a member are in one cache line of one layer (Putze, Sanders and Singler, 2007). Beyond
// maxBloomMembers it reports every hash as present. It has no lock of its own.
type bloomFilter struct {
	layers [][]cacheLine
	size   int // capacity of all layers, in members
	free   int // remaining capacity of the last layer
	full   bool
}

type cacheLine [8]uint64

const (
	membersPerLine    = 32 // 16 bits per member, for a false positive rate of 1 in 1,000 per layer
	firstLayerMembers = 1 << 18
	maxBloomMembers   = 1 << 26 // takes 128 MiB
)

// pattern returns the bits that represent h: one in each word of a cache line.
func pattern(h uint64) (p cacheLine) {
	// lineOf uses the high bits of h, so they are similar for all members of a line. They are mixed
	// with the others before six bits are taken for each word.
	h = (h ^ h>>32) * 0x9e3779b97f4a7c15
	for i := range p {
		p[i] = 1 << (h >> 58)
		h = h << 6
	}
	return p
}

// lineOf returns the line for h. The high half of the product lies in [0, len(layer)), so no
// division is needed.
func lineOf(layer []cacheLine, h uint64) *cacheLine {
	at, _ := bits.Mul64(h, uint64(len(layer)))
	return &layer[at]
}

// has reports whether h may have been added. It is never false for a member. The sequencer relies
// on this, because it gives revision 0 to a stream that the filter does not have.
func (f *bloomFilter) has(h uint64) bool {
	p := pattern(h)
	for _, layer := range f.layers {
		var missing uint64
		for i, word := range lineOf(layer, h) {
			missing |= p[i] &^ word
		}
		if missing == 0 {
			return true
		}
	}
	return f.full
}

// add inserts h and reports whether the filter already appeared to contain it.
func (f *bloomFilter) add(h uint64) bool {
	if f.has(h) {
		return true
	}
	if f.free == 0 && f.size >= maxBloomMembers {
		f.layers = nil
		f.full = true
		return false
	}
	if f.free == 0 {
		// A lookup reads every layer, so their sizes grow geometrically.
		members := max(2*f.size, firstLayerMembers)
		f.grow(min(members, maxBloomMembers-f.size))
	}
	f.free--
	l := lineOf(f.layers[len(f.layers)-1], h)
	for i, bit := range pattern(h) {
		l[i] |= bit
	}
	return false
}

// grow adds a layer for the given number of members. A Bloom filter cannot list its members, so
// they cannot be moved to a larger one, and the earlier layers stay.
func (f *bloomFilter) grow(members int) {
	f.layers = append(f.layers, make([]cacheLine, 1+members/membersPerLine))
	f.size += members
	f.free = members
}
