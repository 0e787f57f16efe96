package split

import (
	"bytes"
	"encoding/binary"
	"math/bits"

	"github.com/cespare/xxhash/v2"
)

// Chunk boundaries depend on content, so that an edit changes only the chunks around it.
//
// The end of each record has a pseudo-random rank. The ends that lie more than a radius after the
// start of a chunk are candidates, and the chunk ends at the first candidate that outranks the
// earlier ones and is not outranked within the radius after it. An end that outranks all others
// within the radius on both sides is thus a boundary wherever the chunk started, unless the size
// limit intervenes, and an edit has no effect beyond it. This is asymmetric extremum chunking with a
// minimum size. Chunks average 1.8 radii.
//
// Changing the ranks or the sizes changes the chunks, so that no earlier verdict can be reused.

// radiiPerChunk is the ratio of the size limit to the radius. With a lower one, the limit would
// often end the search, and an edit would affect more chunks.
const radiiPerChunk = 4

// These constants determine the automatic size limit, which is a power of two.
const (
	// inputParts gives 26 to 52 chunks. It is odd, so that the limit does not change at the round
	// sizes that files often have.
	inputParts = 23
	// An input of up to fewLines lines and smallInput bytes is a single chunk.
	fewLines   = 48
	smallInput = 64 << 10
	// usualLimit applies to large inputs. A worker on a slow link receives such a chunk within seconds.
	usualLimit = 1 << 20
	// After growthChunks times the limit, the limit doubles, so that terabytes fit in a million chunks.
	growthChunks = 1 << 16
)

// automaticLimit returns the size limit for the records of a chunk. length is the size of all
// records or 0 if it is unknown, and sample is their beginning.
func automaticLimit(length int64, sample []byte, d *dialect) int {
	if length == 0 || length >= inputParts*usualLimit {
		return usualLimit
	}
	lines := 0
	for rest := sample; len(rest) > 0; lines++ {
		rest = rest[d.lineEnd(rest, true):]
	}
	few := int64(len(sample)) * fewLines / int64(max(lines, 1))
	return ceilPowerOfTwo(max(length/inputParts, min(few, smallInput)))
}

func ceilPowerOfTwo(n int64) int { return 1 << bits.Len64(uint64(max(n, 1)-1)) }

// A search looks for the end of one chunk.
type search struct {
	limit, radius int    // in bytes
	seen          record // the records that have been ranked
	context       uint32 // a rolling hash of the last 32 of them, also across chunks
	best          record // the records up to the candidate with the highest rank, if there is one
	bestRank      uint64
}

// horizon returns the size beyond which no record can end the chunk. It is only a lower bound until
// there is a candidate.
func (c *search) horizon() int { return min(c.limit, max(c.best.size, c.radius)+c.radius) }

// add ranks the end of the next record, which has the given extent and hash. The preceding records
// only break ties, so an edit changes one rank if the records differ, yet an input with few
// distinct records still has distinct ranks.
func (c *search) add(r record, hash uint64) {
	c.seen = c.seen.plus(r)
	c.context = c.context<<1 + uint32(hash)
	if rank := 1<<63 | hash>>32<<32 | uint64(c.context); rank > c.bestRank && c.seen.size > c.radius {
		c.best, c.bestRank = c.seen, rank
	}
}

// addLines is add for each line of text, which must end with LF. For a short line, it finds the end
// and the hash from the same two words, because calls would take several times as long.
func (c *search) addLines(text []byte) {
	for len(text) > 0 {
		var n int
		var hash uint64
		if len(text) >= shortRecord {
			a, b := binary.LittleEndian.Uint64(text), binary.LittleEndian.Uint64(text[8:])
			if end := lineFeeds(a); end != 0 {
				n, hash = bits.TrailingZeros64(end)/8+1, hashWords(a&(end^(end-1)), 0)
			} else if end := lineFeeds(b); end != 0 {
				n, hash = bits.TrailingZeros64(end)/8+9, hashWords(a, b&(end^(end-1)))
			}
		}
		if n == 0 {
			n = bytes.IndexByte(text, '\n') + 1
			hash = hashRecord(text[:n])
		}
		c.add(record{n, 1}, hash)
		text = text[n:]
	}
}

// lineFeeds returns a word whose lowest set bit is the highest bit of the first LF in word, or 0 if there is none.
func lineFeeds(word uint64) uint64 {
	const ones = 0x0101010101010101
	word ^= '\n' * ones
	return (word - ones) &^ word & (0x80 * ones)
}

// shortRecord is the size in bytes up to which a record is hashed as two words.
const shortRecord = 16

func hashRecord(text []byte) uint64 {
	if len(text) > shortRecord {
		return xxhash.Sum64(text)
	}
	var words [shortRecord]byte
	copy(words[:], text)
	return hashWords(binary.LittleEndian.Uint64(words[:]), binary.LittleEndian.Uint64(words[8:]))
}

// hashWords mixes two words as wyhash does.
func hashWords(a, b uint64) uint64 {
	const k0, k1 = 0xa0761d6478bd642f, 0xe7037ed1a0b428db
	hi, lo := bits.Mul64(a^k0, b^k1)
	hi, lo = bits.Mul64(lo^k0, hi^k1)
	return hi ^ lo
}

// cutByContent returns the extent of the next chunk. The records that it has ranked beyond that are
// within the radius of the following chunk, so no record is ranked twice.
func (s *Scanner) cutByContent() (record, error) {
	c := &s.search
	if s.opts.Size == 0 && s.offset/growthChunks >= int64(max(c.limit, usualLimit>>s.opts.Halvings)) {
		c.limit = min(2*c.limit, s.room())
		c.radius = c.limit / radiiPerChunk
	}
	for c.seen.size == 0 || c.seen.size < c.limit {
		text := s.buf[c.seen.size:max(c.seen.size, min(c.horizon(), len(s.buf)))]
		if plain := s.dialect.plainLines(text); len(plain) > 0 {
			c.addLines(plain)
			continue
		}
		r, err := s.record(c.seen)
		if err != nil {
			return r, err
		}
		if r.size == 0 {
			c.best = c.seen // The rest of the input is too short for a chunk of its own.
			break
		}
		if end := c.seen.size + r.size; c.seen.size > 0 && end > c.limit || c.best.size > 0 && end > c.horizon() {
			break
		}
		c.add(r, hashRecord(s.buf[c.seen.size:][:r.size]))
	}
	chunk := c.best
	if chunk.size == 0 {
		chunk = c.seen
	}
	c.seen, c.best, c.bestRank = record{c.seen.size - chunk.size, c.seen.lines - chunk.lines}, record{}, 0
	return chunk, nil
}

// cutByCount returns the extent of the next Options.Records records.
func (s *Scanner) cutByCount() (chunk record, err error) {
	for left := s.opts.Records; left > 0; {
		text := s.buf[chunk.size:]
		plain := s.dialect.plainLines(text[:min(left, len(text))]) // So many bytes cannot hold too many lines.
		r := record{len(plain), bytes.Count(plain, []byte{'\n'})}
		if left -= r.lines; r.size == 0 {
			if r, err = s.record(chunk); err != nil || r.size == 0 {
				return chunk, err
			}
			left--
		}
		if chunk = chunk.plus(r); chunk.size > s.room() {
			return chunk, refuse("the %d records from line %d on exceed the maximum chunk size of %.1f MiB: give --split a lower number",
				s.opts.Records, s.line, float64(s.opts.MaxChunk)/(1<<20))
		}
	}
	return chunk, nil
}
