// Package identity stores an orchestrator's secret keys in its data directory, and the secrets
// shared by the processes of a cluster in a cluster file.
//
// A secret is generated once, is durable before it is used, and is never visible partially written.
// Secrets are not encrypted: any user who can read the directory can impersonate the orchestrator.
package identity

import (
	"crypto/ed25519"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/shardy-network/orchestrator/events/durable"
	"github.com/shardy-network/orchestrator/gateway/written"
)

// maxKeyBytes limits the size of a key file.
const maxKeyBytes = 4 << 10

// ErrKeyFile reports a malformed key file.
var ErrKeyFile = errors.New("malformed key file")

// ServerKey is the file with the orchestrator's ed25519 seed. The key signs the log and identifies
// the orchestrator's ledger account.
const ServerKey = "server.key"

// Server returns the orchestrator's private key, creating it if necessary.
func Server(dir string) (ed25519.PrivateKey, error) {
	seed, err := Secret(dir, ServerKey)
	if err != nil {
		return nil, err
	}
	return ed25519.NewKeyFromSeed(seed), nil
}

// Secret returns the 32-byte secret stored in the named file of the data directory, creating it if
// necessary. The secret therefore survives restarts, like the log in that directory. If dir is
// empty, Secret returns a new secret that is not stored.
func Secret(dir, file string) ([]byte, error) {
	key := make([]byte, 32)
	rand.Read(key) // never fails
	if dir == "" {
		return key, nil
	}
	name := filepath.Join(dir, file)
	kept, err := written.File(name, maxKeyBytes)
	switch {
	case err == nil && len(kept) == len(key):
		return kept, nil
	case err == nil:
		return nil, fmt.Errorf("%w: %s has %d bytes, want %d", ErrKeyFile, name, len(kept), len(key))
	case !errors.Is(err, fs.ErrNotExist):
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return key, durable.Replace(name, key)
}
