package verify

import (
	"crypto/ed25519"
	"encoding/hex"

	"github.com/shardy-network/orchestrator/actors/verification/proof"
	"github.com/shardy-network/orchestrator/gateway/wire"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// A ReceiptRow describes a receipt that an orchestrator signed for a worker when it recorded a
// result, refused a result, or rejected the worker. A receipt that covers several recorded results
// has one row per result.
type ReceiptRow struct {
	Kind         string         `json:"kind"` // recorded, refused or rejected
	Orchestrator string         `json:"orchestrator"`
	Worker       string         `json:"worker"`
	AtUs         int64          `json:"at_us"`
	Job          string         `json:"job"`
	Slot         uint32         `json:"slot"`
	Token        uint64         `json:"token"`
	Checksum     string         `json:"checksum"` // only for recorded results
	Attested     bool           `json:"attested"` // only for recorded results
	Reason       string         `json:"reason"`   // only if refused or rejected
	Detail       string         `json:"detail"`   // only if refused or rejected
	Check        *ReceiptResult `json:"check,omitempty"`

	receipt *workerv1.KeptReceipt
	body    *workerv1.ReceiptsBody   // only for recorded results
	result  *workerv1.RecordedResult // only for recorded results
	index   int                      // index of result within the receipt
}

// A ReceiptResult is the outcome of a recorded result according to the ledger.
type ReceiptResult struct {
	Verdict string `json:"verdict"` // paid, cheated, contradicted, slashed, unattested, earlier_round, crowded, forfeited, restored, undisclosed, open or unknown
	// Proven reports whether the outcome was verified against the genesis, that is, whether a
	// quorum of validators signed the data from which it follows.
	Proven      bool   `json:"proven"`
	AsOf        uint64 `json:"as_of"`  // the ledger's height at the time of the check
	Height      uint64 `json:"height"` // height of the settlement, or 0 if there is none
	Block       string `json:"block"`
	TimeUs      int64  `json:"time_us"`
	Transaction string `json:"transaction"`
	Checksum    string `json:"checksum"` // checksum with which the job was settled
	Slash       string `json:"slash"`    // ID of the transaction that slashed this worker for the job
	Detail      string `json:"detail"`
}

// ReceiptRows converts a stored receipt to rows. ok reports whether the receipt is well formed and
// its signature is valid.
func ReceiptRows(k *workerv1.KeptReceipt) (rows []*ReceiptRow, ok bool) {
	base := ReceiptRow{Orchestrator: hex.EncodeToString(k.Orchestrator), Worker: hex.EncodeToString(k.Worker), receipt: k}
	validSignature := func(text, signature []byte) bool {
		return len(k.Orchestrator) == ed25519.PublicKeySize && ed25519.Verify(k.Orchestrator, text, signature)
	}
	switch kind := k.Kind.(type) {
	case *workerv1.KeptReceipt_Recorded:
		body, err := proof.VerifyRecorded(k.Orchestrator, k.Worker, kind.Recorded)
		if err != nil {
			return nil, false
		}
		for i, r := range body.Results {
			row := base
			row.body = body
			row.Kind, row.AtUs, row.Job, row.Slot, row.Token = "recorded", body.AtUs, r.Job, r.Slot, r.Token
			row.Checksum, row.Attested, row.result, row.index = hex.EncodeToString(r.Checksum), r.Attested, r, i
			rows = append(rows, &row)
		}
		return rows, true
	case *workerv1.KeptReceipt_Refused:
		s := kind.Refused.GetSettled()
		if len(s.GetTokens()) != 1 || !validSignature(wire.RefusedText(k.Worker, s.Tokens[0], s.Reason, s.AtUs), s.Receipt) {
			return nil, false
		}
		base.Kind, base.AtUs, base.Job, base.Slot, base.Token = "refused", s.AtUs, kind.Refused.Job, kind.Refused.Slot, s.Tokens[0]
		base.Reason, base.Detail = enumName(eventv1.RejectReason(s.Reason)), s.Detail
	case *workerv1.KeptReceipt_Rejected:
		r := kind.Rejected
		if !validSignature(wire.RejectedText(k.Worker, uint32(r.GetReason()), r.GetAtUs(), r.GetDetail()), r.GetReceipt()) {
			return nil, false
		}
		base.Kind, base.AtUs, base.Reason, base.Detail = "rejected", r.AtUs, enumName(r.Reason), r.Detail
	default:
		return nil, false
	}
	return []*ReceiptRow{&base}, true
}
