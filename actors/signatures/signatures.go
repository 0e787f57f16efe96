// Package signatures makes and verifies Ed25519 signatures as crypto/ed25519 does, in about half the time: two are checked for
// every verified job, and the ledger checks one for every transaction.
//
// Every process, and every audit, MUST come to the same answer, for keys and signatures made to cause a dispute too. So there is one
// rule, the standard library's, and no batches: these answer otherwise for some of them.
package signatures

import (
	"crypto/ed25519"

	fast "github.com/oasisprotocol/curve25519-voi/primitives/ed25519"
)

var stdlibRules = &fast.Options{Verify: fast.VerifyOptionsStdLib}

// Verify reports whether the signature is the key's. A malformed key or signature is not.
func Verify(key, text, signature []byte) bool {
	return len(key) == ed25519.PublicKeySize && len(signature) == ed25519.SignatureSize &&
		fast.VerifyWithOptions(key, text, signature, stdlibRules)
}

// Sign makes the signature that crypto/ed25519 makes.
func Sign(key ed25519.PrivateKey, text []byte) []byte { return fast.Sign(fast.PrivateKey(key), text) }
