package proof

import (
	"github.com/shardy-network/orchestrator/actors/x/attest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Checksum returns the value by which replicas of a result are compared. It is the SHA-256 of the
// status (one byte), the fuel used (eight bytes, big-endian) and the SHA-256 of the output.
// Replicas agree if their checksums are equal.
func Checksum(status eventv1.ResultStatus, fuel uint64, output [32]byte) [32]byte {
	return attest.Checksum(status, fuel, output)
}

// A Statement is the description of a result that a worker signs.
type Statement = attest.Statement

// Attested is a function that reports whether signature is the worker's attestation of s. It MUST
// return the same result as [Statement.Verify], and may cache results.
type Attested func(s Statement, worker, signature []byte) bool
