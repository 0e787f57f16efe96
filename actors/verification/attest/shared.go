package attest

import (
	"crypto/sha256"
)

const sharedTag = "shardy/shared/v1\x00"

// Bound returns the value of Statement.Input, which binds a job's input to its shared data. It is
// the SHA-256 of a tag, the SHA-256 of each shared blob in order, and the SHA-256 of the input.
// Without shared data it is just the SHA-256 of the input.
func Bound(input [32]byte, shared ...[32]byte) [32]byte {
	if len(shared) == 0 {
		return input
	}
	b := make([]byte, 0, len(sharedTag)+32*(len(shared)+1))
	b = append(b, sharedTag...)
	for _, sum := range shared {
		b = append(b, sum[:]...)
	}
	return sha256.Sum256(append(b, input[:]...))
}
