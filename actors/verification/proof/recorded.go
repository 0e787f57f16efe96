package proof

import (
	"crypto/ed25519"

	"github.com/shardy-network/orchestrator/actors/verification/attest"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// These are the limits of a receipt for recorded results.
const (
	MaxRecorded      = attest.MaxRecorded // results per receipt
	MaxRecordedBytes = attest.MaxRecordedBytes
)

// These errors are returned for invalid receipts.
var (
	ErrReceipt = attest.ErrReceipt
	ErrForged  = attest.ErrForged
	ErrNotOurs = attest.ErrNotOurs
)

// Recorded describes a result that an orchestrator has recorded in its log.
type Recorded attest.Recorded

// AppendRecorded appends r to the encoded results field of a ReceiptsBody. [SignRecorded] turns
// that field into a receipt.
func AppendRecorded(results []byte, r Recorded) []byte {
	return attest.AppendRecorded(results, attest.Recorded(r))
}

// SignRecorded returns a signed receipt for results that [AppendRecorded] has encoded. It does not
// retain results.
func SignRecorded(key ed25519.PrivateKey, worker []byte, atUs int64, results []byte) *workerv1.Receipts {
	return attest.SignRecorded(key, worker, atUs, results)
}

// RecordedText returns the message that an orchestrator signs for an encoded ReceiptsBody.
func RecordedText(body []byte) []byte {
	return attest.RecordedText(body)
}

// VerifyRecorded checks that a receipt was signed by the orchestrator and issued to the worker, and
// returns its body. If worker is nil, it accepts a receipt for any worker.
func VerifyRecorded(orchestrator, worker []byte, r *workerv1.Receipts) (*workerv1.ReceiptsBody, error) {
	return attest.VerifyRecorded(orchestrator, worker, r)
}
