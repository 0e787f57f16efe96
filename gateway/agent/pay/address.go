package pay

import (
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
)

// Address returns an account's key in hex, followed by a dash and a checksum.
func Address(key ed25519.PublicKey) string {
	sum := sha256.Sum256(append([]byte("shardy/address/v1\x00"), key...))
	return fmt.Sprintf("%x-%x", []byte(key), sum[:4])
}

// ParseAddress returns the key in an address. It refuses a bare key, because a transfer to a mistyped
// key is lost, and a transfer to a private key, which looks the same, would publish it. For the
// latter reason, errors do not quote the text.
func ParseAddress(text string) (ed25519.PublicKey, error) {
	text = strings.ToLower(strings.TrimSpace(text))
	digits, _, found := strings.Cut(text, "-")
	key, err := hex.DecodeString(digits)
	if !found || err != nil || len(key) != ed25519.PublicKeySize {
		return nil, errors.New("want an address with a checksum, as \"shardy ledger address KEY-FILE\" prints it, " +
			"or \"shardy-worker address KEY-FILE\"")
	}
	if Address(key) != text {
		return nil, errors.New("the address does not match its checksum: copy it again")
	}
	return key, nil
}
