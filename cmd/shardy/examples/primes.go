package examples

import (
	"encoding/binary"
	"fmt"
)

// Primes counts the primes in [0, Below). The result can be compared with known values, such as
// pi(10^9) = 50,847,534.
type Primes struct {
	Below uint64 // at most 2^32
	Width uint64 // numbers per chunk
}

// NewPrimes returns a count of the primes below 10^9 in 20 chunks, or below 10^7 in ten chunks if
// quick is set.
func NewPrimes(quick bool) Primes {
	if quick {
		return Primes{Below: 10_000_000, Width: 1_000_000}
	}
	return Primes{Below: 1_000_000_000, Width: 50_000_000}
}

// Module returns the name of the module to run.
func (Primes) Module() string { return "primes" }

// Chunks returns the input of each job.
func (p Primes) Chunks() [][]byte {
	var chunks [][]byte
	for low := uint64(0); low < p.Below; low += p.Width {
		b := binary.LittleEndian.AppendUint64(nil, low)
		chunks = append(chunks, binary.LittleEndian.AppendUint64(b, min(low+p.Width, p.Below)))
	}
	return chunks
}

// OutputSizes returns the size of each job's output in bytes.
func (p Primes) OutputSizes() []int { return repeated(32, int((p.Below+p.Width-1)/p.Width)) }

// Fuel returns a chunk's fuel limit, which allows 250 units per number.
func (p Primes) Fuel() uint64 { return p.Width*250 + 10_000_000 }

// Assemble concatenates the outputs. Each has four little-endian uint64 values: the number of
// primes, the number of twin pairs, the last prime and the sum of the primes.
func (p Primes) Assemble(outputs [][]byte) ([]byte, error) { return join(p, outputs) }

// Total adds up the counts of all chunks.
func (p Primes) Total(assembled []byte) (uint64, error) {
	if len(assembled)%32 != 0 {
		return 0, fmt.Errorf("%w: %d bytes, want a multiple of 32", ErrOutput, len(assembled))
	}
	var total uint64
	for ; len(assembled) > 0; assembled = assembled[32:] {
		total += binary.LittleEndian.Uint64(assembled)
	}
	return total, nil
}

// Describe returns a one-line summary with the number of primes.
func (p Primes) Describe(assembled []byte) (string, error) {
	total, err := p.Total(assembled)
	return fmt.Sprintf("%s primes below %s", thousands(total), thousands(p.Below)), err
}

// thousands formats n with commas as thousands separators.
func thousands(n uint64) string {
	text := fmt.Sprint(n)
	for i := len(text) - 3; i > 0; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text
}
