package ledgerverify

import (
	"crypto/ed25519"
	"encoding/hex"

	"github.com/shardy-network/orchestrator/actors/proof"
	"github.com/shardy-network/orchestrator/gateway/wire"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// receiptRow is one receipt: of a receipt for many recorded results, one result.
type ReceiptRow struct {
	Kind         string         `json:"kind"` // recorded, refused or rejected
	Orchestrator string         `json:"orchestrator"`
	Worker       string         `json:"worker"`
	AtUs         int64          `json:"at_us"`
	Job          string         `json:"job"`
	Slot         uint32         `json:"slot"`
	Token        uint64         `json:"token"`
	Checksum     string         `json:"checksum"` // recorded
	Attested     bool           `json:"attested"` // recorded
	Reason       string         `json:"reason"`   // refused and rejected
	Detail       string         `json:"detail"`   // refused and rejected
	Check        *ReceiptResult `json:"check,omitempty"`

	receipt *workerv1.KeptReceipt
	result  *workerv1.RecordedResult // recorded
	index   int                      // of result
}

// receiptResult is what the ledger says of a recorded result.
type ReceiptResult struct {
	Verdict     string `json:"verdict"` // paid, cheated, contradicted, slashed, unattested, earlier_round, crowded, open or unknown
	Proven      bool   `json:"proven"`  // against the genesis: a quorum of validators signed what it rests on
	AsOf        uint64 `json:"as_of"`   // height of the ledger's last block then
	Height      uint64 `json:"height"`  // of the settlement; 0: none
	Block       string `json:"block"`
	TimeUs      int64  `json:"time_us"`
	Transaction string `json:"transaction"`
	Checksum    string `json:"checksum"` // that the job was settled with
	Slash       string `json:"slash"`    // transaction that punished this worker for the job
	Detail      string `json:"detail"`
}

// rowsOf opens a kept receipt. ok says that its signature is in order.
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
