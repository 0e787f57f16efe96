// Package puzzle creates benchmark challenges that take a worker far longer to solve than the orchestrator to create.
// The orchestrator computes the digests at a few secret positions of a large search space. The worker receives these
// digests, the targets, and must return their positions. The module of package challenge does the search, with the same
// fuel wherever the targets are.
//
// A compute puzzle hides 16 targets among independent tiles of a matrix product. A worker that computes a share f of
// the tiles finds all targets with probability f^16, which is 1 in 65,536 for half of them. Stopping at the last target
// saves a seventeenth on average.
//
// A memory puzzle fills the memory with independent blocks, in which each word depends on the earlier ones. Each of its
// 512 targets is the digest of one word, and the position of a target determines the offset of the next one within its
// block. The worker therefore searches all blocks 512 times, in sequence. If it keeps only a share f of the blocks, it
// recomputes about 128 (1-f)² times as many words as the memory holds. This is the cost of that strategy, not a proven
// lower bound, and the digests are not cryptographic.
//
// This package is not offered to other programs, and may change in any release.
package puzzle

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"math/rand/v2"

	"github.com/shardy-network/orchestrator/actors/admission/challenge"
)

// PartFlop is the size of the puzzles in a batch, most of which are decoys. A puzzle of this size has only one real
// target. With more, a worker could recognise a decoy by finding none in its first tiles.
const PartFlop = 1 << 25

// These values must match challenge.c.
const (
	modeOffset     = 2 // from a challenge.Kind to the module's mode for its puzzle
	headerBytes    = 8 + challenge.NonceSize
	computeTargets = 16
	memoryTargets  = 512
	side           = 128
	tileRows       = 4
	blockWords     = 512
)

// ErrInput is returned for bytes that are not the input of a puzzle.
var ErrInput = errors.New("puzzle: malformed input")

// Input returns the input of the puzzle for a question, which must come from challenge.NewCompute or
// challenge.NewMemory. The key determines the answer, and MUST be unknown to workers.
func Input(key []byte, q challenge.Question) []byte {
	at := positions(key, q)
	if q.Kind == challenge.Memory {
		return encode(q, wordDigests(seedOf(q), at))
	}
	targets := make([]uint64, computeTargets)
	p := newProduct(seedOf(q))
	for i, tile := range at {
		targets[i] = p.digest(tile)
	}
	return encode(q, targets)
}

// Decoy returns an input that has no target, but looks like that of a puzzle of [PartFlop] until all tiles have been
// computed. The value of random must be unpredictable.
func Decoy(q challenge.Question, random uint64) []byte {
	targets := make([]uint64, computeTargets)
	targets[0] = random
	return encode(q, targets)
}

// Answer returns the module's output for [Input]: the position of each target, counted from 1, or 0 for an unused one.
func Answer(key []byte, q challenge.Question) []byte {
	at := positions(key, q)
	out := make([]byte, 4*max(len(at), computeTargets))
	for i, position := range at {
		binary.LittleEndian.PutUint32(out[4*i:], position+1)
	}
	return out
}

// Fuel returns the exact fuel that the metered module uses for a puzzle.
func Fuel(q challenge.Question) uint64 {
	if q.Kind == challenge.Memory {
		return memoryFuel + uint64(q.Size)/64*pageFuel
	}
	return computeFuel + uint64(q.Size)*roundFuel
}

// The fuel has a fixed part, and one for each round or each page of 64 KiB. A test compares them with the module.
const (
	computeFuel = 291_281
	roundFuel   = 5_852_800
	memoryFuel  = 60_881
	pageFuel    = 532_322
)

// Parse returns the question of an input.
func Parse(input []byte) (challenge.Question, error) {
	if len(input) < headerBytes {
		return challenge.Question{}, ErrInput
	}
	q := challenge.Question{
		Kind:  challenge.Kind(input[0] - modeOffset),
		Size:  binary.LittleEndian.Uint32(input[4:]),
		Nonce: [challenge.NonceSize]byte(input[8:]),
	}
	if q.Kind != challenge.Compute && q.Kind != challenge.Memory || searchSpace(q) == 0 {
		return challenge.Question{}, ErrInput
	}
	return q, nil
}

func encode(q challenge.Question, targets []uint64) []byte {
	input := q.Input()
	input[0] += modeOffset
	for _, t := range targets {
		input = binary.LittleEndian.AppendUint64(input, t)
	}
	return input
}

// searchSpace returns the number of tiles or blocks.
func searchSpace(q challenge.Question) uint32 {
	if q.Kind == challenge.Memory {
		return q.Size / (8 * blockWords / challenge.BlockBytes)
	}
	return q.Size * (side / tileRows)
}

// positions returns the tile or block of each target.
func positions(key []byte, q challenge.Question) []uint32 {
	n := computeTargets
	switch {
	case q.Kind == challenge.Memory:
		n = memoryTargets
	case q.Work() == PartFlop:
		n = 1
	}
	mac := hmac.New(sha256.New, key)
	mac.Write([]byte("shardy/puzzle/v1\x00"))
	mac.Write(q.Input())
	r := rand.New(rand.NewChaCha8([32]byte(mac.Sum(nil))))
	at := make([]uint32, n)
	for i := range at {
		at[i] = r.Uint32N(searchSpace(q))
	}
	return at
}
