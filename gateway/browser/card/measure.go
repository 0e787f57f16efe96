package card

import (
	"context"
	"crypto/rand"
	mathrand "math/rand/v2"
	"time"

	"github.com/shardy-network/orchestrator/actors/admission/challenge"
	"github.com/shardy-network/orchestrator/actors/workload/wgsl"
)

// Speed is the result of a GPU benchmark.
type Speed struct {
	Side   int // side length of the matrices in the fastest product
	Took   time.Duration
	Mops   uint64 // million int8 operations per second
	Agrees bool   // the rows that the CPU recomputed match
}

// checkedRows is the number of rows of each product that are recomputed on the CPU.
const checkedRows = 16

// Runner runs a kernel on a GPU, and returns the output and the time that the GPU took.
type Runner interface {
	Run(ctx context.Context, k *wgsl.Kernel, input []byte) (output []byte, took time.Duration, err error)
}

// Measure runs the same GPU benchmark as an orchestrator, and returns the best speed. If a product
// is wrong, it stops and returns that measurement with Agrees set to false.
func Measure(ctx context.Context, c Runner) (best Speed, err error) {
	for side := challenge.NextSide(0, 0); side > 0; {
		k, err := challenge.GPUKernel(side)
		if err != nil {
			return best, err
		}
		var nonce [challenge.NonceSize]byte
		if _, _, err := c.Run(ctx, k, nonce[:]); err != nil { // warm-up run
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
