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
	"github.com/shardy-network/orchestrator/gateway/written"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

func DecodeServerKey(text string) (ed25519.PublicKey, bool) {
	text = strings.TrimSpace(text)
	if b, err := hex.DecodeString(text); err == nil && len(b) == ed25519.PublicKeySize {
		return b, true
	}
	parts := strings.SplitN(text, "+", 3) // name, number, base 64 of 1 and the key
	if len(parts) != 3 {
		return nil, false
	}
	b, err := base64.StdEncoding.DecodeString(parts[2])
	if err != nil || len(b) != 1+ed25519.PublicKeySize || b[0] != 1 {
		return nil, false
	}
	return b[1:], true
}

// maxKeyFile bounds a file that holds a key.
const MaxKeyFile = 4096

// loadSigner reads a private key: of a worker (one line of hex), of an orchestrator (32 bytes), or of the data folder of
// one. It makes none.
func LoadSigner(path string) (ed25519.PrivateKey, error) {
	if path == "" {
		return nil, Usagef("--key is empty")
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
		return nil, Exitf(ExitRefused, "%s holds a private key and others can read it: chmod 600 it", path)
	}
	data, err := written.File(path, MaxKeyFile)
	if err != nil {
		return nil, err
	}
	if seed := decodeSeed(data); seed != nil {
		return ed25519.NewKeyFromSeed(seed), nil
	}
	return nil, Exitf(ExitRefused, "%s holds no private key: neither 32 bytes nor a line of hex", path)
}

// decodeSeed reads a private key as workers and orchestrators keep it.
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

// decodePublic reads a public key as text: hex, base 64, or a verifier key as signed notes have it.
func decodePublic(text string) (ed25519.PublicKey, bool) {
	if key, ok := DecodeServerKey(text); ok {
		return key, true
	}
	key, err := base64.StdEncoding.DecodeString(strings.TrimSpace(text))
	return key, err == nil && len(key) == ed25519.PublicKeySize
}

// publicOf reads a public key, or takes it from the file of a private one or from the data folder of an orchestrator. A line
// of hex in a file is a worker's private key, unless the file is called .pub.
func LoadPublicKey(name, text string) (ed25519.PublicKey, error) {
	if key, ok := decodePublic(text); ok {
		return key, nil
	}
	info, err := os.Stat(text)
	if err != nil {
		return nil, Usagef("%s %q: neither a public key (hex or base 64) nor a key file nor a data folder", name, text)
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

// accountKey is publicOf, or completes the first characters of an account's key.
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

// shortID is the beginning of a key or hash, which commands complete.
func ShortID(b []byte) string { return Hex(b[:min(8, len(b))]) }

func PublicKey(key ed25519.PrivateKey) ed25519.PublicKey { return key.Public().(ed25519.PublicKey) }

// makeDir makes a data folder that is not there yet.
func MakeDir(dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return Exitf(ExitRefused, "%w", err)
	}
	return nil
}
