package chunkstate

import (
	"encoding/binary"
	"iter"
)

// A Voter identifies a worker by the beginning of its key. Workers with the same beginning are
// distrusted together, which can only cause more work.
type Voter uint64

const voterSize = 8

// VoterOf returns the voter with a public key.
func VoterOf(key []byte) Voter {
	var b [voterSize]byte
	copy(b[:], key)
	return Voter(binary.BigEndian.Uint64(b[:]))
}

// EncodeVoters encodes workers' keys for the fields voters and dissenters of a job's report.
func EncodeVoters(keys [][]byte) []byte {
	var list []byte
	for _, key := range keys {
		list = binary.BigEndian.AppendUint64(list, uint64(VoterOf(key)))
	}
	return list
}

// Voters is a result of [EncodeVoters].
type Voters string

// All yields the voters.
func (l Voters) All() iter.Seq[Voter] {
	return func(yield func(Voter) bool) {
		for rest := l; len(rest) >= voterSize; rest = rest[voterSize:] {
			if !yield(VoterOf([]byte(rest[:voterSize]))) {
				return
			}
		}
	}
}

// Any reports whether a condition holds for one of the voters.
func (l Voters) Any(holds func(Voter) bool) bool {
	for v := range l.All() {
		if holds(v) {
			return true
		}
	}
	return false
}
