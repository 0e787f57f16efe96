// Package signatures creates and verifies Ed25519 signatures with the same results as
// crypto/ed25519, in about half the time. Speed matters because two signatures are verified for
// every verified job, and the ledger verifies one for every transaction.
//
// All processes and audits MUST agree on whether a signature is valid, even for keys and signatures
// that were crafted to make implementations disagree. The package therefore follows the standard
// library's rules exactly. It does not use batch verification, which gives different results for
// some of those inputs.
package signatures

import (
	"crypto/ed25519"

	fast "github.com/oasisprotocol/curve25519-voi/primitives/ed25519"
)

var stdlibRules = &fast.Options{Verify: fast.VerifyOptionsStdLib}

// Verify reports whether signature is a valid signature of text by key. It returns false for a
// malformed key or signature.
func Verify(key, text, signature []byte) bool {
	return len(key) == ed25519.PublicKeySize && len(signature) == ed25519.SignatureSize &&
		fast.VerifyWithOptions(key, text, signature, stdlibRules)
}

// Sign returns the same signature as crypto/ed25519.
func Sign(key ed25519.PrivateKey, text []byte) []byte { return fast.Sign(fast.PrivateKey(key), text) }
