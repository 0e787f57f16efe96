package submit

import (
	"encoding/binary"
	"fmt"
	"iter"
	"slices"
	"sync"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
	"github.com/shardy-network/orchestrator/gateway/client"
)

// This file finds the chunks of a run that would get the same seed from time(0).
//
// A job's date derives from a hash of its chunk, and has 1.7 billion possible seconds. Two of 10,000 chunks thus share
// one with a probability of 3%. A job cannot avoid that, because it knows nothing about the other chunks.

// readsClock reports whether a WASI program has code that reads a clock.
func readsClock(program []byte) bool {
	yes, _ := wasmbin.Catch(func() bool {
		imports := wasmbin.Decode(program, wasmbin.Dialect{Exceptions: true}).Imports
		return slices.ContainsFunc(imports, func(i wasmbin.Import) bool { return i.Name == "clock_time_get" })
	})
	return yes
}

// maxSeconds limits a Finder's table. So many chunks lack a pair with a probability of 2e-9.
const maxSeconds = 1 << 18

// A sameSeedFinder looks for one pair of different chunks that start in the same second. The zero value is ready to use, and is
// safe for concurrent use.
type sameSeedFinder struct {
	mu      sync.Mutex
	seen    map[uint64]chunk // by second
	warning string
}

type chunk struct {
	number int
	hash   uint64
}

// Watch yields the same chunks, and examines each when it is read. It skips the large ones, which are too few to
// share a second.
func (f *sameSeedFinder) Watch(chunks iter.Seq[client.Chunk]) iter.Seq[client.Chunk] {
	return func(yield func(client.Chunk) bool) {
		count := 0
		for c := range chunks {
			number := count
			count++
			read := c.Read
			c.Read = func() ([]byte, error) {
				content, err := read()
				if err == nil {
					f.add(chunk{number: number, hash: hashChunk(content)})
				}
				return content, err
			}
			if !yield(c) {
				return
			}
		}
	}
}

func (f *sameSeedFinder) add(c chunk) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.warning != "" || len(f.seen) >= maxSeconds {
		return
	}
	if f.seen == nil {
		f.seen = map[uint64]chunk{}
	}
	second := secondOf(c.hash)
	if other, ok := f.seen[second]; ok && other.hash != c.hash {
		f.warning = fmt.Sprintf("chunks %d and %d start at the same time(0), and others may too: "+
			"if the program takes its seed from that, take it from /dev/urandom or from the input instead",
			min(other.number, c.number), max(other.number, c.number))
	}
	f.seen[second] = c
}

// Warning describes the pair that has been found, or returns "".
func (f *sameSeedFinder) Warning() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.warning
}

// The following functions repeat origin, hash_chunk and mix of actors/workload/wasm/link/host/clock.c.

func secondOf(hash uint64) uint64 {
	const firstDate, dates, nanoseconds = 400_000_000, 1_700_000_000, 1_000_000_000
	return firstDate + mix(hash)/nanoseconds%dates
}

func hashChunk(content []byte) uint64 {
	hash := mix(uint64(len(content)) + 1)
	for ; len(content) >= 8; content = content[8:] {
		hash = mix(hash ^ binary.LittleEndian.Uint64(content))
	}
	for _, b := range content {
		hash = mix(hash ^ uint64(b))
	}
	return hash
}

func mix(x uint64) uint64 {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}
