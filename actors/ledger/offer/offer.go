// Package offer has the statements of operators to workers that the ledger's own rules do not read.
//
// It signs the offers in which operators announce their endpoints and prices, and a [Directory] decides which of them a
// worker can believe. It trusts only the genesis. Keys cost nothing, so operators are ranked by their [Funds]: a
// tombstoned account has none, and a jailed one can still pay. A [PaymentFlag] is a statement that the sender adds to a
// payment.
//
// This package is not offered to other programs, and may change in any release.
package offer

import (
	"crypto/ed25519"
	"encoding/binary"
	"errors"
	"fmt"
	"regexp"

	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

const (
	// Path is where an orchestrator serves its OperatorDirectory.
	Path = "/mesh/operators"
	// MaxListed limits the operators, and the validator changes, in one OperatorDirectory.
	MaxListed = 64

	maxEndpointBytes = 256
)

// ErrSignature means that an offer was altered, or was made for another chain.
var ErrSignature = errors.New("the offer's signature is not valid on this chain")

var endpointPattern = regexp.MustCompile(`^https?://([\w.-]+|\[[[:xdigit:]:.]+\])(:\d{1,5})?(/[\w~-][\w.~-]*)*$`)

// CheckEndpoint returns an error unless text is a base URL. The error does not quote it, because it may contain a
// password.
func CheckEndpoint(text string) error {
	if len(text) > maxEndpointBytes || !endpointPattern.MatchString(text) {
		return fmt.Errorf("want https://HOST[:PORT][/PATH] in at most %d bytes, without a password or a query",
			maxEndpointBytes)
	}
	return nil
}

// Sign sets the key and the signature of an offer.
func Sign(chain string, o *ledgerv1.WorkOffer, key ed25519.PrivateKey) {
	o.Key = key.Public().(ed25519.PublicKey)
	o.Signature = ed25519.Sign(key, signedText(chain, o))
}

// Verify checks the form and the signature of an offer.
func Verify(chain string, o *ledgerv1.WorkOffer) error {
	if err := CheckEndpoint(o.GetEndpoint()); err != nil {
		return fmt.Errorf("the offer's endpoint: %w", err)
	}
	if !seal.Verify(o.Key, signedText(chain, o), o.Signature) {
		return ErrSignature
	}
	return nil
}

func signedText(chain string, o *ledgerv1.WorkOffer) []byte {
	text := []byte("shardy/offer/v1\x00" + chain + "\x00")
	for _, n := range []uint64{uint64(o.AtUs), o.PricePerMegafuel, o.PriceLeast, o.PriceMost} {
		text = binary.BigEndian.AppendUint64(text, n)
	}
	return append(text, o.Endpoint...)
}
