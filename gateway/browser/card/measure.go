package card

import (
	"context"
	"crypto/rand"
	mathrand "math/rand/v2"
	"time"

	"github.com/shardy-network/orchestrator/actors/admission/challenge"
	"github.com/shardy-network/orchestrator/actors/admission/kernel"
)

// Speed is what a card has shown.
type Speed struct {
	Side   int // of the matrices that were multiplied fastest
	Took   time.Duration
	Mops   uint64 // million operations on int8 a second
	Agrees bool   // the rows that were computed again are the same
}

// rows is how many of each product are computed again.
const checkedRows = 16

// Runner computes kernels on a card, and tells how long the card took.
type Runner interface {
	Run(ctx context.Context, k *kernel.Kernel, input []byte) (output []byte, took time.Duration, err error)
}

// Measure asks a card what an orchestrator asks it, until an answer is wrong.
func Measure(ctx context.Context, c Runner) (best Speed, err error) {
	for side := challenge.NextSide(0, 0); side > 0; {
		k, err := challenge.GPUKernel(side)
		if err != nil {
			return best, err
		}
		var nonce [challenge.NonceSize]byte
		if _, _, err := c.Run(ctx, k, nonce[:]); err != nil { // gets into its stride
			return best, err
		}
		_, _ = rand.Read(nonce[:]) // never fails
		output, took, err := c.Run(ctx, k, nonce[:])
		if err != nil {
			return best, err
		}
		us := uint64(max(took.Microseconds(), 1))
		now := Speed{side, took, challenge.GPUWork(side) / us, challenge.RowsHold(side, nonce, output, mathrand.Perm(side)[:checkedRows])}
		if !now.Agrees {
			return now, nil
		}
		if now.Mops >= best.Mops {
			best = now
		}
		side = challenge.NextSide(side, us)
	}
	return best, nil
}
