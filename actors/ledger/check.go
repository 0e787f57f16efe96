package ledger

import (
	"crypto/ed25519"
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	"github.com/shardy-network/orchestrator/actors/verification/proof"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

const saltBytes = 16

// Checked is a transaction that is well formed and correctly signed for one chain. The zero value
// is not a valid transaction.
type Checked struct {
	id      Hash
	encoded []byte
	body    *ledgerv1.Transaction
	later   bool // it needs later rules than RulesPerJob
}

// ID returns the transaction's ID, the SHA-256 of its body.
func (c Checked) ID() Hash { return c.id }

// Encoded returns the SignedTransaction in wire format. The caller MUST NOT modify it.
func (c Checked) Encoded() []byte { return c.encoded }

// Body returns the decoded body that the sender signed. The caller MUST NOT modify it.
func (c Checked) Body() *ledgerv1.Transaction { return c.body }

// Check performs the stateless validation of a transaction: its size, its structure, its chain ID
// and every signature in it. The result depends only on the arguments, so it may be cached by the
// hash of the bytes. Check retains encoded.
func Check(chain string, encoded []byte) (Checked, error) {
	return CheckWith(chain, encoded, proof.Statement.Verify)
}

// CheckWith is like Check but calls attested to verify the workers' signatures (attestations) on
// the results in settlements and slashes, so that the caller can skip those it has already
// verified.
func CheckWith(chain string, encoded []byte, attested proof.Attested) (Checked, error) {
	if len(encoded) > MaxTransactionBytes {
		return Checked{}, fmt.Errorf("%w: %d bytes, limit %d", ErrTooLarge, len(encoded), MaxTransactionBytes)
	}
	body, signature, ok := splitEnvelope(encoded)
	if !ok {
		return Checked{}, fmt.Errorf("%w: want exactly one body followed by one signature", ErrMalformed)
	}
	t := new(ledgerv1.Transaction)
	if err := unmarshal(body, t); err != nil {
		return Checked{}, fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	if !allFieldsKnown(t.ProtoReflect()) {
		return Checked{}, fmt.Errorf("%w: it has unknown fields from a newer version", ErrMalformed)
	}
	if err := checkCommonFields(chain, t); err != nil {
		return Checked{}, err
	}
	for i, a := range t.Actions {
		if err := checkShape(a); err != nil {
			return Checked{}, fmt.Errorf("%w: action %d: %w", ErrMalformed, i, err)
		}
	}
	if !seal.Verify(t.Sender, seal.TransactionText(body), signature) {
		return Checked{}, ErrSignature
	}
	for i, a := range t.Actions {
		if err := checkEvidence(chain, t.Sender, a, attested); err != nil {
			return Checked{}, fmt.Errorf("action %d: %w", i, err)
		}
	}
	later := hasLaterField(t.ProtoReflect().Descriptor(), body)
	return Checked{id: seal.TransactionID(body), encoded: encoded, body: t, later: later}, nil
}

// splitEnvelope splits a SignedTransaction into body and signature. It accepts only the canonical
// encoding, so that a third party cannot re-encode a transaction into different bytes with the same
// ID.
func splitEnvelope(encoded []byte) (body, signature []byte, ok bool) {
	body, rest, ok := cutBytesField(encoded, 1)
	if !ok {
		return nil, nil, false
	}
	signature, rest, ok = cutBytesField(rest, 2)
	return body, signature, ok && len(rest) == 0 && len(body) > 0 && len(signature) == ed25519.SignatureSize
}

// cutBytesField reads the given length-delimited field from the front of b. It rejects a tag or
// length that is not minimally encoded.
func cutBytesField(b []byte, field protowire.Number) (value, rest []byte, ok bool) {
	num, kind, n := protowire.ConsumeTag(b)
	if n < 0 || num != field || kind != protowire.BytesType || n != protowire.SizeTag(num) {
		return nil, nil, false
	}
	value, m := protowire.ConsumeBytes(b[n:])
	if m < 0 || m != protowire.SizeBytes(len(value)) {
		return nil, nil, false
	}
	return value, b[n+m:], true
}

// checkCommonFields validates the fields that do not depend on the transaction's actions.
func checkCommonFields(chain string, t *ledgerv1.Transaction) error {
	switch {
	case t.ChainId != chain:
		return fmt.Errorf("%w: %.40q, want %q", ErrChain, t.ChainId, chain)
	case len(t.Sender) != ed25519.PublicKeySize:
		return fmt.Errorf("%w: sender key has %d bytes, want 32", ErrMalformed, len(t.Sender))
	case len(t.Salt) != saltBytes:
		return fmt.Errorf("%w: salt has %d bytes, want %d", ErrMalformed, len(t.Salt), saltBytes)
	case t.ValidUntil == 0 || t.ValidUntil > MaxHeight:
		return fmt.Errorf("%w: valid_until height %d is out of range", ErrMalformed, t.ValidUntil)
	case len(t.Actions) < 1 || len(t.Actions) > MaxActions:
		return fmt.Errorf("%w: %d actions, want 1 to %d", ErrMalformed, len(t.Actions), MaxActions)
	}
	return nil
}

// Sign signs t and returns the SignedTransaction in wire format. It does not validate t.
func Sign(t *ledgerv1.Transaction, key ed25519.PrivateKey) []byte {
	return encode(seal.SignTransaction(encode(t), key))
}
