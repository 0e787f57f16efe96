package proof

import (
	"crypto/ed25519"

	"github.com/shardy-network/orchestrator/actors/verification/attest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Checksum returns the value by which replicas of a result are compared. It is the SHA-256 of the
// status (one byte), the fuel used (eight bytes, big-endian) and the SHA-256 of the output.
// Replicas agree if their checksums are equal.
func Checksum(status eventv1.ResultStatus, fuel uint64, output [32]byte) [32]byte {
	return attest.Checksum(status, fuel, output)
}

// A Statement is the description of a result that a worker signs.
type Statement attest.Statement

// Bytes returns the signed message, whose format [attest.Statement.Bytes] describes.
func (s Statement) Bytes() []byte { return attest.Statement(s).Bytes() }

// Sign returns the worker's attestation, which is its signature of the statement.
func (s Statement) Sign(key ed25519.PrivateKey) []byte { return attest.Statement(s).Sign(key) }

// Verify reports whether signature is the worker's attestation of the statement. It returns false
// for a malformed key or signature.
func (s Statement) Verify(worker, signature []byte) bool {
	return attest.Statement(s).Verify(worker, signature)
}

// Attested is a function that reports whether signature is the worker's attestation of s. It MUST
// return the same result as [Statement.Verify], and may cache results.
type Attested func(s Statement, worker, signature []byte) bool
