package dispute

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"math/bits"
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/workload/wgsl"
)

const (
	maxSpots = 16      // maximum number of words that a spot check samples
	spotFuel = 1 << 28 // fuel limit of a spot check (about 0.25 s), unless its first word needs more
)

// Spot samples some words of the accepted result, chosen by seed, and computes the workgroups that
// write them. It returns the number of workgroups and whether the result matches at those words.
func Spot(ctx context.Context, k *wgsl.Kernel, accepted actors.Candidate, seed []byte, b Bench) (groups int, right bool, err error) {
	if !possible(k, accepted) {
		return 0, false, nil
	}
	output, err := outputOf(ctx, b, accepted.Output, k.Output())
	if err != nil {
		return 0, false, err
	}
	words, writers, err := spots(k, seed)
	if err != nil {
		return 0, false, err
	}
	part := make([]byte, len(output))
	if len(writers) > 0 {
		module, fuel := k.Part(writers)
		if part, err = b.Run(ctx, module, fuel); err != nil {
			return 0, false, err
		}
		if len(part) != len(output) {
			return 0, false, errLength
		}
	}
	return len(writers), wgsl.Fits(part, output, words), nil
}

// spots returns the words that seed selects and the workgroups that may write them. The position of
// word i is the first eight bytes of the SHA-256 of seed and i (four bytes, big endian), read as a
// fraction of the result's length.
func spots(k *wgsl.Kernel, seed []byte) (words []int, writers [][3]uint32, err error) {
	pass := k.Plan().Passes[0]
	cost := pass.Cost / (uint64(pass.Groups[0]) * uint64(pass.Groups[1]) * uint64(pass.Groups[2]))
	for i := range uint32(maxSpots) {
		sum := sha256.Sum256(binary.BigEndian.AppendUint32(slices.Clone(seed), i))
		word, _ := bits.Mul64(binary.BigEndian.Uint64(sum[:]), uint64(k.Output()/4))
		more, ok := k.Writers(int(word))
		if !ok {
			return nil, nil, ErrWhole
		}
		more = slices.DeleteFunc(more, func(g [3]uint32) bool { return slices.Contains(writers, g) })
		if i > 0 && uint64(len(writers)+len(more))*cost > spotFuel {
			break
		}
		words, writers = append(words, int(word)), append(writers, more...)
	}
	return words, writers, nil
}
