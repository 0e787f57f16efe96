package core

import (
	"context"
	"crypto/ed25519"
	"encoding/base64"
	"encoding/hex"
	"os"
	"path/filepath"
	"runtime"
	"strings"

	"github.com/shardy-network/orchestrator/cmd/shardy/orchestrator/identity"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/gateway/agent/pay"
	"github.com/shardy-network/orchestrator/gateway/written"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// DecodeServerKey decodes a public key given as hex or as the verifier key of a signed note.
func DecodeServerKey(text string) (ed25519.PublicKey, bool) {
	text = strings.TrimSpace(text)
	if b, err := hex.DecodeString(text); err == nil && len(b) == ed25519.PublicKeySize {
		return b, true
	}
	// A verifier key (c2sp.org/signed-note) has the form NAME+ID+DATA, where DATA is the base64
	// encoding of the byte 1 followed by the Ed25519 key.
	parts := strings.SplitN(text, "+", 3)
	if len(parts) != 3 {
		return nil, false
	}
	b, err := base64.StdEncoding.DecodeString(parts[2])
	if err != nil || len(b) != 1+ed25519.PublicKeySize || b[0] != 1 {
		return nil, false
	}
	return b[1:], true
}

// MaxKeyFile is the maximum size of a key file, in bytes.
const MaxKeyFile = 4096

// LoadSigner reads a private key from a worker's key file (one line of hex), an orchestrator's key
// file (32 raw bytes), or an orchestrator's data directory. It never creates a key.
func LoadSigner(path string) (ed25519.PrivateKey, error) {
	if path == "" {
		return nil, Usagef("--key must not be empty")
	}
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if info.IsDir() {
		path = filepath.Join(path, identity.ServerKey)
		if info, err = os.Stat(path); err != nil {
			return nil, err
		}
	}
	if runtime.GOOS != "windows" && info.Mode().Perm()&0o077 != 0 {
		return nil, Exitf(ExitRefused, "private key file %s is accessible by other users: run chmod 600 on it", path)
	}
	data, err := written.File(path, MaxKeyFile)
	if err != nil {
		return nil, err
	}
	if seed := decodeSeed(data); seed != nil {
		return ed25519.NewKeyFromSeed(seed), nil
	}
	return nil, Exitf(ExitRefused, "%s does not contain a private key: want 32 raw bytes or one line of hex", path)
}

// decodeSeed decodes the content of a worker's or an orchestrator's key file. It returns nil if the
// content is invalid.
func decodeSeed(data []byte) []byte {
	if len(data) == ed25519.SeedSize {
		return data
	}
	seed, err := hex.DecodeString(written.Line(data))
	if err != nil || len(seed) != ed25519.SeedSize {
		return nil
	}
	return seed
}

// decodePublic decodes a public key given as hex, as base64, as a payout address, or as the
// verifier key of a signed note.
func decodePublic(text string) (ed25519.PublicKey, bool) {
	if key, ok := DecodeServerKey(text); ok {
		return key, true
	}
	if key, err := pay.ParseAddress(text); err == nil {
		return key, true
	}
	key, err := base64.StdEncoding.DecodeString(strings.TrimSpace(text))
	return key, err == nil && len(key) == ed25519.PublicKeySize
}

// LoadPublicKey returns the public key that text denotes: a literal key, a public or private key
// file, or an orchestrator's data directory. A file with one line of hex is taken for a worker's
// private key unless its file name ends in .pub. name is the flag or argument that error messages
// mention.
func LoadPublicKey(name, text string) (ed25519.PublicKey, error) {
	if key, ok := decodePublic(text); ok {
		return key, nil
	}
	info, err := os.Stat(text)
	if err != nil {
		return nil, Usagef("%s %q is not a public key (hex or base64), a key file or a data directory", name, text)
	}
	if !info.IsDir() {
		data, err := written.File(text, MaxKeyFile)
		if err != nil {
			return nil, err
		}
		if line := written.Line(data); strings.HasSuffix(text, ".pub") || info.Size() != ed25519.SeedSize && !IsHex32(line) {
			if key, ok := decodePublic(line); ok {
				return key, nil
			}
		}
	}
	key, err := LoadSigner(text)
	if err != nil {
		return nil, err
	}
	return key.Public().(ed25519.PublicKey), nil
}

// ResolveAccount returns the key of a ledger account. It accepts everything that [LoadPublicKey]
// does, and also a unique prefix of the key.
func (c *Client) ResolveAccount(ctx context.Context, text string) ([]byte, error) {
	if _, err := os.Stat(text); err == nil {
		return LoadPublicKey("account", text)
	}
	if key, ok := decodePublic(text); ok {
		return key, nil
	}
	id, err := CompleteID("account", text, IsHex32, func(token string) ([]string, string, error) {
		res, err := c.ListAccounts(ctx, &operatorv1.ListAccountsRequest{PageSize: 500, PageToken: token})
		if err != nil {
			return nil, "", err
		}
		ids := make([]string, len(res.Accounts))
		for i, a := range res.Accounts {
			ids[i] = Hex(a.Key)
		}
		return ids, res.NextPageToken, nil
	})
	if err != nil {
		return nil, err
	}
	return hex.DecodeString(id)
}

// ShortID returns the first 8 bytes of a key or hash in hex. Commands accept such a prefix in place
// of the full value.
func ShortID(b []byte) string { return phrase.ShortHex(b, 8) }

// PublicKey returns the public half of key.
func PublicKey(key ed25519.PrivateKey) ed25519.PublicKey { return key.Public().(ed25519.PublicKey) }

// MakeDir creates a data directory, accessible only by its owner, unless it already exists.
func MakeDir(dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return Exitf(ExitRefused, "%w", err)
	}
	return nil
}
