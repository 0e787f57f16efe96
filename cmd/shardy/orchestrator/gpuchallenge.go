package orchestrator

import (
	"context"
	"crypto/rand"
	mathrand "math/rand/v2"

	"github.com/shardy-network/orchestrator/actors/admission/challenge"
	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/gateway"
)

// checkedRows is the number of rows of a GPU's answer that are recomputed. A worker that skips half
// of the rows passes once in 256 attempts.
const checkedRows = 8

// gpuChallenge creates a benchmark challenge for a GPU. The orchestrator computes nothing until the
// answer arrives, and then only a few rows.
func (c *challenges) gpuChallenge(ctx context.Context, side int) (gateway.Challenge, error) {
	module, fuel, err := challenge.GPUModule(side)
	if err != nil {
		return gateway.Challenge{}, err
	}
	name := wasm.Name(module)
	if err := c.publish(ctx, name, module); err != nil {
		return gateway.Challenge{}, err
	}
	var nonce [challenge.NonceSize]byte
	if _, err := rand.Read(nonce[:]); err != nil {
		return gateway.Challenge{}, err
	}
	return gateway.Challenge{
		Nonce: nonce[:], Module: name, Input: nonce[:], FuelLimit: fuel, Fuel: fuel, Work: challenge.GPUWork(side),
		Holds: func(output []byte) bool {
			return challenge.RowsHold(side, nonce, output, mathrand.Perm(side)[:checkedRows])
		},
	}, nil
}
