// Package challenge implements the benchmarks for admitting a worker. The time of a compute
// challenge gives a floating-point rate, which caps the worker's claim. A memory challenge takes
// many times longer on a worker that lacks the memory. Both are jobs for the same module and are
// seeded by a nonce, so nothing can be precomputed. A worker that claims a GPU also runs a kernel
// that multiplies matrices.
//
// A worker that forwards its challenges to a faster machine passes with that machine's rate. To
// check the answer to [Question.Input], a verifier must compute it once. The orchestrator therefore
// sends the inputs of actors/admission/puzzle, which are cheap to check, and recomputes only a few rows of a
// GPU challenge. Rates are measured for this module on one thread of the worker's engine, and are
// about a third of the hardware's peak.
package challenge

import (
	"bytes"
	_ "embed" // the module
	"encoding/binary"
	"errors"
	"fmt"
	"math/bits"
	"time"
)

//go:embed challenge.wasm
var baseModule []byte

const (
	// FlopPerRound is the work in one round, which multiplies two 128 x 128 matrices.
	FlopPerRound = 2 * 128 * 128 * 128
	// MaxRounds limits a compute challenge to about 5 minutes on the slowest machine that can be
	// admitted.
	MaxRounds = 1 << 14
	// BlockBytes is the size of the blocks that a memory challenge fills.
	BlockBytes = 1024
	// MinMemory and MaxMemory bound the size of a memory challenge, in bytes.
	MinMemory = 1 << 20
	MaxMemory = 1792 << 20
	// Unfilled is the number of bytes that a memory challenge leaves for the module's own data.
	Unfilled = 512 << 10
	// NonceSize is the size of a nonce in bytes.
	NonceSize = 32

	modeCompute = 1
	modeMemory  = 2

	pageBytes = 64 << 10
	basePages = 16 // memory size of the checked-in module
)

// ErrSize is returned for a challenge whose size is out of range.
var ErrSize = errors.New("challenge: size out of range")

// Kind identifies the resource that a challenge measures.
type Kind uint8

// The kinds of challenge.
const (
	Compute Kind = modeCompute
	Memory  Kind = modeMemory
)

// Question is a compute or memory challenge with its nonce.
type Question struct {
	Kind  Kind
	Nonce [NonceSize]byte
	Size  uint32 // number of rounds, or of 1 KiB blocks
}

// NewCompute returns a compute challenge of at least the given number of FLOP.
func NewCompute(flop uint64, nonce [NonceSize]byte) (Question, error) {
	rounds := flop / FlopPerRound
	if flop%FlopPerRound != 0 {
		rounds++
	}
	if rounds == 0 || rounds > MaxRounds {
		return Question{}, fmt.Errorf("%w: %d FLOP, want 1 to %d", ErrSize, flop, uint64(MaxRounds*FlopPerRound))
	}
	return Question{Kind: Compute, Nonce: nonce, Size: uint32(rounds)}, nil
}

// NewMemory returns a memory challenge whose instance has size bytes of memory, rounded up to whole
// 64 KiB pages. The challenge fills all of it except [Unfilled] bytes, so a worker that can
// allocate exactly this much can run it.
func NewMemory(size uint64, nonce [NonceSize]byte) (Question, error) {
	if size < MinMemory || size > MaxMemory {
		return Question{}, fmt.Errorf("%w: %d bytes, want %d to %d", ErrSize, size, MinMemory, MaxMemory)
	}
	pages := (size + pageBytes - 1) / pageBytes
	return Question{Kind: Memory, Nonce: nonce, Size: uint32((pages*pageBytes - Unfilled) / BlockBytes)}, nil
}

// Input returns the input chunk for the module.
func (q Question) Input() []byte {
	b := binary.LittleEndian.AppendUint32(nil, uint32(q.Kind))
	b = binary.LittleEndian.AppendUint32(b, q.Size)
	return append(b, q.Nonce[:]...)
}

// Work returns the FLOP of a compute challenge, or the instance's memory in bytes for a memory
// challenge.
func (q Question) Work() uint64 {
	if q.Kind == Memory {
		return uint64(q.Size)*BlockBytes + Unfilled
	}
	return uint64(q.Size) * FlopPerRound
}

// Fuel returns a fuel limit that is sufficient for the metered module.
func (q Question) Fuel() uint64 {
	const fixed = 10_000_000
	if q.Kind == Memory {
		return fixed + uint64(q.Size)*16_000
	}
	return fixed + uint64(q.Size)*20_000_000
}

// Module returns the module that computes the challenge, without fuel metering. It has exactly the
// memory that the question needs, so memory challenges of the same size share a module. The module
// uses floating-point vectors (wasm.FloatVector), but it never produces a NaN and needs no NaN
// canonicalisation.
func (q Question) Module() []byte {
	if q.Kind != Memory {
		return bytes.Clone(baseModule)
	}
	return withPages(uint32(q.Work() / pageBytes))
}

// withPages returns the checked-in module with its memory resized to the given number of pages.
// Tests verify that the module's memory section has the expected encoding.
func withPages(pages uint32) []byte {
	// The memory section consists of its ID (5), its length, the number of memories, a flag for
	// "has a maximum", and the minimum and maximum numbers of pages.
	declared := []byte{5, 4, 1, 1, basePages, basePages}
	at := bytes.Index(baseModule, declared)
	size := binary.AppendUvarint(nil, uint64(pages))
	section := append([]byte{5, byte(2 + 2*len(size)), 1, 1}, append(size, size...)...)
	return append(append(bytes.Clone(baseModule[:at]), section...), baseModule[at+len(declared):]...)
}

// MilliGFLOPS returns the rate that an answer proves: work in FLOP divided by the elapsed time, in
// units of 1,000,000 FLOP per second, rounded down. An elapsed time below one microsecond counts as
// one microsecond.
func MilliGFLOPS(work uint64, elapsed time.Duration) uint64 {
	high, low := bits.Mul64(work, uint64(time.Second)/1_000_000)
	nanoseconds := uint64(max(elapsed, time.Microsecond))
	if high >= nanoseconds {
		return 1<<64 - 1
	}
	rate, _ := bits.Div64(high, low, nanoseconds)
	return rate
}
