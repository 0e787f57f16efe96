package attest

import (
	"crypto/ed25519"
	"crypto/sha256"
	"errors"
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/signatures"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

const recordedTag = "shardy/recorded/v1\x00"

// These are the limits of a receipt for recorded results.
const (
	MaxRecorded      = 256 // results per receipt
	MaxRecordedBytes = 128 << 10
	maxRecordedJob   = 256
)

// These errors are returned for invalid receipts.
var (
	ErrReceipt   = errors.New("malformed receipt")
	ErrForged    = errors.New("receipt is not signed by the orchestrator")
	ErrNotOurs   = errors.New("receipt belongs to another worker")
	errDuplicate = fmt.Errorf("%w: an attempt is listed twice", ErrReceipt)
)

// Recorded describes a result that an orchestrator has recorded in its log.
type Recorded struct {
	Job      string
	Slot     uint32
	Token    uint64
	Checksum [32]byte
	Attested bool // whether it had a valid attestation
	// SubmittedUs is the time of the job's submission in Unix microseconds. It tells apart two runs with the same job ID.
	SubmittedUs int64
}

// These are the field numbers of ReceiptsBody and RecordedResult. A gateway encodes these messages
// thousands of times a second, so they are encoded without the protobuf library's reflection. The
// bytes are the same.
const (
	fieldWorker, fieldAtUs, fieldResults, fieldRestoredUs         = 1, 2, 3, 4
	fieldJob, fieldSlot, fieldToken, fieldChecksum, fieldAttested = 1, 2, 3, 4, 5
	fieldSubmittedUs                                              = 6
)

// AppendRecorded appends r to the encoded results field of a ReceiptsBody. [SignRecorded] turns
// that field into a receipt.
func AppendRecorded(results []byte, r Recorded) []byte {
	size := 1 + protowire.SizeBytes(sha256.Size)
	if r.Job != "" {
		size += 1 + protowire.SizeBytes(len(r.Job))
	}
	if r.Slot != 0 {
		size += 1 + protowire.SizeVarint(uint64(r.Slot))
	}
	if r.Token != 0 {
		size += 1 + protowire.SizeVarint(r.Token)
	}
	if r.Attested {
		size += 2
	}
	if r.SubmittedUs != 0 {
		size += 1 + protowire.SizeVarint(uint64(r.SubmittedUs))
	}
	b := protowire.AppendTag(results, fieldResults, protowire.BytesType)
	b = protowire.AppendVarint(b, uint64(size))
	if r.Job != "" {
		b = protowire.AppendTag(b, fieldJob, protowire.BytesType)
		b = protowire.AppendString(b, r.Job)
	}
	if r.Slot != 0 {
		b = protowire.AppendTag(b, fieldSlot, protowire.VarintType)
		b = protowire.AppendVarint(b, uint64(r.Slot))
	}
	if r.Token != 0 {
		b = protowire.AppendTag(b, fieldToken, protowire.VarintType)
		b = protowire.AppendVarint(b, r.Token)
	}
	b = protowire.AppendTag(b, fieldChecksum, protowire.BytesType)
	b = protowire.AppendBytes(b, r.Checksum[:])
	if r.Attested {
		b = protowire.AppendTag(b, fieldAttested, protowire.VarintType)
		b = protowire.AppendVarint(b, 1)
	}
	if r.SubmittedUs != 0 {
		b = protowire.AppendTag(b, fieldSubmittedUs, protowire.VarintType)
		b = protowire.AppendVarint(b, uint64(r.SubmittedUs))
	}
	return b
}

// AppendRestored appends the time of the log's last restore to the encoded results, unless it is 0.
func AppendRestored(results []byte, restoredUs int64) []byte {
	if restoredUs == 0 {
		return results
	}
	return protowire.AppendVarint(protowire.AppendTag(results, fieldRestoredUs, protowire.VarintType), uint64(restoredUs))
}

// SignRecorded returns a signed receipt for results that [AppendRecorded] has encoded. It does not
// retain results.
func SignRecorded(key ed25519.PrivateKey, worker []byte, atUs int64, results []byte) *workerv1.Receipts {
	text := make([]byte, 0, len(recordedTag)+2*(2+ed25519.PublicKeySize)+len(results))
	text = append(text, recordedTag...)
	text = protowire.AppendTag(text, fieldWorker, protowire.BytesType)
	text = protowire.AppendBytes(text, worker)
	if atUs != 0 {
		text = protowire.AppendTag(text, fieldAtUs, protowire.VarintType)
		text = protowire.AppendVarint(text, uint64(atUs))
	}
	text = append(text, results...)
	return &workerv1.Receipts{Body: text[len(recordedTag):], Signature: signatures.Sign(key, text)}
}

// RecordedText returns the message that an orchestrator signs for an encoded ReceiptsBody.
func RecordedText(body []byte) []byte {
	return append(append(make([]byte, 0, len(recordedTag)+len(body)), recordedTag...), body...)
}

// VerifyRecorded checks that a receipt was signed by the orchestrator and issued to the worker, and
// returns its body. If worker is nil, it accepts a receipt for any worker.
func VerifyRecorded(orchestrator, worker []byte, r *workerv1.Receipts) (*workerv1.ReceiptsBody, error) {
	if len(r.GetBody()) == 0 || len(r.Body) > MaxRecordedBytes || len(r.Signature) != ed25519.SignatureSize {
		return nil, fmt.Errorf("%w: body of %d bytes, signature of %d", ErrReceipt, len(r.GetBody()), len(r.GetSignature()))
	}
	if !signatures.Verify(orchestrator, RecordedText(r.Body), r.Signature) {
		return nil, ErrForged
	}
	body := new(workerv1.ReceiptsBody)
	if err := proto.Unmarshal(r.Body, body); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrReceipt, err)
	}
	if err := checkRecorded(body); err != nil {
		return nil, err
	}
	if worker != nil && string(body.Worker) != string(worker) {
		return nil, fmt.Errorf("%w: %.8x", ErrNotOurs, body.Worker)
	}
	return body, nil
}

func checkRecorded(body *workerv1.ReceiptsBody) error {
	if len(body.Worker) != ed25519.PublicKeySize || body.AtUs <= 0 {
		return fmt.Errorf("%w: worker key of %d bytes, timestamp %d", ErrReceipt, len(body.Worker), body.AtUs)
	}
	if len(body.Results) == 0 || len(body.Results) > MaxRecorded {
		return fmt.Errorf("%w: %d results, want 1 to %d", ErrReceipt, len(body.Results), MaxRecorded)
	}
	type attempt struct {
		job   string
		slot  uint32
		token uint64
	}
	seen := make(map[attempt]bool, len(body.Results))
	for _, r := range body.Results {
		if r.GetJob() == "" || len(r.Job) > maxRecordedJob || len(r.Checksum) != sha256.Size {
			return fmt.Errorf("%w: job ID of %d bytes, checksum of %d", ErrReceipt, len(r.GetJob()), len(r.GetChecksum()))
		}
		at := attempt{job: r.Job, slot: r.Slot, token: r.Token}
		if seen[at] {
			return errDuplicate
		}
		seen[at] = true
	}
	return nil
}
