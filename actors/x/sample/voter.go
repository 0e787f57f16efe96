package sample

import (
	"encoding/binary"
	"iter"
)

// A voter identifies a worker by the beginning of its key. Workers with the same beginning are
// distrusted together, which can only cause more work.
type voter uint64

const voterSize = 8

func voterOf(key []byte) voter {
	var b [voterSize]byte
	copy(b[:], key)
	return voter(binary.BigEndian.Uint64(b[:]))
}

// Voters encodes workers' keys for the fields voters and dissenters of a job's report.
func Voters(keys [][]byte) []byte {
	var list []byte
	for _, key := range keys {
		list = binary.BigEndian.AppendUint64(list, uint64(voterOf(key)))
	}
	return list
}

// A voterList is a result of [Voters].
type voterList string

func (l voterList) all() iter.Seq[voter] {
	return func(yield func(voter) bool) {
		for rest := l; len(rest) >= voterSize; rest = rest[voterSize:] {
			if !yield(voterOf([]byte(rest[:voterSize]))) {
				return
			}
		}
	}
}

func (l voterList) any(holds func(voter) bool) bool {
	for v := range l.all() {
		if holds(v) {
			return true
		}
	}
	return false
}
