package puzzle

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math"
	"slices"
	"testing"

	"github.com/shardy-network/orchestrator/actors/admission/challenge"
)

// The tests of cmd/shardy/orchestrator compare Answer and Fuel with the module.

var testKey = []byte("key")

func computeQuestion(flop uint64, n int) challenge.Question {
	q := challenge.Question{Kind: challenge.Compute, Size: uint32(flop / challenge.FlopPerRound)}
	binary.LittleEndian.PutUint64(q.Nonce[:], uint64(n))
	return q
}

func TestSkippingTilesGainsLittle(t *testing.T) {
	const trials = 10_000
	var needed float64
	passed := map[float64]float64{0.5: 0, 0.75: 0, 0.9: 0}
	for n := range trials {
		q := computeQuestion(1<<27, n)
		last := float64(slices.Max(positions(testKey, q))+1) / float64(searchSpace(q))
		needed += last / trials
		for share := range passed {
			if last <= share {
				passed[share]++
			}
		}
	}
	if needed < 0.93 {
		t.Errorf("a worker that stops at the last target computes %.3f of the tiles", needed)
	}
	for share, n := range passed {
		if want := trials * math.Pow(share, 16); n > want+4*math.Sqrt(want) {
			t.Errorf("with %v of the tiles, a worker passed %v times, want about %.1f", share, n, want)
		}
	}
}

// The worker searches the blocks that it keeps first, and recomputes the others only as far as necessary.
func TestMissingMemoryMultipliesTheWork(t *testing.T) {
	q, err := challenge.NewMemory(challenge.MinMemory, [challenge.NonceSize]byte{1})
	if err != nil {
		t.Fatal(err)
	}
	blocks := searchSpace(q)
	recomputed := map[uint32]uint64{0: 0, blocks / 2: 0} // words, by the number of blocks kept
	seed := seedOf(q)
	chain := seed
	var answer []byte
	for target := range slices.Chunk(Input(testKey, q)[headerBytes:], 8) {
		for block := range blocks {
			w := word(seed, block, chain%blockWords)
			for kept := range recomputed {
				if block >= kept {
					recomputed[kept] += chain%blockWords + 1
				}
			}
			if wordDigest(chain, w) == binary.LittleEndian.Uint64(target) {
				answer = binary.LittleEndian.AppendUint32(answer, block+1)
				chain = fold(chain, w)
				break
			}
		}
	}
	if !bytes.Equal(answer, Answer(testKey, q)) {
		t.Fatal("the search did not find the answer")
	}
	for kept, least := range map[uint32]uint64{0: 110, blocks / 2: 26} {
		if fills := recomputed[kept] / uint64(blocks*blockWords); fills < least {
			t.Errorf("with %d of %d blocks, the work is that of %d fills, want at least %d", kept, blocks, fills, least)
		}
	}
}

func TestAnswerDependsOnTheKey(t *testing.T) {
	q := computeQuestion(1<<27, 0)
	if bytes.Equal(Answer(testKey, q), Answer([]byte("another"), q)) {
		t.Error("two keys gave the same answer")
	}
}

func TestDecoyDiffersFromAPartOnlyInOneDigest(t *testing.T) {
	q := computeQuestion(PartFlop, 0)
	part := Input(testKey, q)
	if decoy := Decoy(q, binary.LittleEndian.Uint64(part[headerBytes:])); !bytes.Equal(decoy, part) {
		t.Errorf("decoy %x, part %x", decoy, part)
	}
}

func TestParse(t *testing.T) {
	q := computeQuestion(1<<27, 7)
	if got, err := Parse(Input(testKey, q)); err != nil || got != q {
		t.Errorf("got %v, %v", got, err)
	}
	for _, bad := range [][]byte{nil, q.Input(), Decoy(computeQuestion(0, 0), 0)} {
		if _, err := Parse(bad); !errors.Is(err, ErrInput) {
			t.Errorf("%x: %v", bad, err)
		}
	}
}

// BenchmarkFirstTier creates the puzzles that admit an ordinary worker.
func BenchmarkFirstTier(b *testing.B) {
	memory, err := challenge.NewMemory(64<<20, [challenge.NonceSize]byte{})
	if err != nil {
		b.Fatal(err)
	}
	for b.Loop() {
		Input(testKey, computeQuestion(1<<28, 0))
		Input(testKey, memory)
	}
}
