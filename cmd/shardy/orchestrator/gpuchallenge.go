package orchestrator

import (
	"context"
	"crypto/rand"
	mathrand "math/rand/v2"

	"github.com/shardy-network/orchestrator/actors/admission/challenge"
	"github.com/shardy-network/orchestrator/actors/admission/wasm"
	"github.com/shardy-network/orchestrator/gateway"
)

// checkedRows is how many rows of a graphics card's answer are computed again: who leaves out half of them passes once in 256.
const checkedRows = 8

// card makes a challenge for a graphics card. Nothing is computed before there is an answer, and then a few rows alone.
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
