// Package proof forwards to actors/verification/proof.
//
// Deprecated: Import github.com/shardy-network/orchestrator/actors/verification/proof instead.
package proof

import (
	"crypto/ed25519"

	"github.com/shardy-network/orchestrator/actors/verification/proof"
	"github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	"github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// These are the types of package proof.
type (
	Attested    = proof.Attested
	Evidence    = proof.Evidence
	FreivaldsI8 = proof.FreivaldsI8
	Groth16     = proof.Groth16
	Recorded    = proof.Recorded
	Statement   = proof.Statement
	Verifier    = proof.Verifier
)

// These are the constants of package proof.
const (
	MaxRecorded      = proof.MaxRecorded
	MaxRecordedBytes = proof.MaxRecordedBytes
)

// These are copies of the variables of package proof, so assigning to them has no effect there.
var (
	ErrForged    = proof.ErrForged
	ErrKey       = proof.ErrKey
	ErrMalformed = proof.ErrMalformed
	ErrNotOurs   = proof.ErrNotOurs
	ErrReceipt   = proof.ErrReceipt
	ErrRefuted   = proof.ErrRefuted
	ErrSeed      = proof.ErrSeed
)

// AppendRecorded calls [proof.AppendRecorded].
func AppendRecorded(results []byte, r Recorded) []byte {
	return proof.AppendRecorded(results, r)
}

// Bound calls [proof.Bound].
func Bound(input [32]byte, shared ...[32]byte) [32]byte {
	return proof.Bound(input, shared...)
}

// Checksum calls [proof.Checksum].
func Checksum(status eventv1.ResultStatus, fuel uint64, output [32]byte) [32]byte {
	return proof.Checksum(status, fuel, output)
}

// InputOf calls [proof.InputOf].
func InputOf(spec *eventv1.JobSpec) (sum [32]byte, ok bool) {
	return proof.InputOf(spec)
}

// RecordedText calls [proof.RecordedText].
func RecordedText(body []byte) []byte {
	return proof.RecordedText(body)
}

// SignRecorded calls [proof.SignRecorded].
func SignRecorded(key ed25519.PrivateKey, worker []byte, atUs int64, results []byte) *workerv1.Receipts {
	return proof.SignRecorded(key, worker, atUs, results)
}

// VerifyRecorded calls [proof.VerifyRecorded].
func VerifyRecorded(orchestrator []byte, worker []byte, r *workerv1.Receipts) (*workerv1.ReceiptsBody, error) {
	return proof.VerifyRecorded(orchestrator, worker, r)
}
