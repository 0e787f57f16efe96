package agent

import (
	"crypto/ed25519"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"

	"github.com/shardy-network/orchestrator/gateway/written"
)

// ErrKey means that a key file is malformed or that other users can access it.
var ErrKey = errors.New("agent: bad key file")

// LoadKey reads a worker's key from a file that contains the 32-byte Ed25519 seed as one line of
// hex. Only its owner may have access to the file. LoadKey creates the file if it does not exist;
// two processes that do so concurrently get the same key.
func LoadKey(path string) (ed25519.PrivateKey, error) {
	key, err := readKey(path)
	if !errors.Is(err, fs.ErrNotExist) {
		return key, err
	}
	if err := createKey(path); err != nil && !errors.Is(err, fs.ErrExist) {
		return nil, fmt.Errorf("create key: %w", err)
	}
	return readKey(path)
}

func readKey(path string) (ed25519.PrivateKey, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if runtime.GOOS != "windows" && info.Mode().Perm()&0o077 != 0 {
		return nil, fmt.Errorf("%w: %s is accessible to other users (mode %o); restrict it with chmod 600",
			ErrKey, path, info.Mode().Perm())
	}
	data, err := written.File(path, 1024)
	if errors.Is(err, written.ErrTooLarge) {
		err = fmt.Errorf("%w: %w", ErrKey, err)
	}
	if err != nil {
		return nil, err
	}
	seed, err := hex.DecodeString(written.Line(data))
	if err != nil || len(seed) != ed25519.SeedSize {
		return nil, fmt.Errorf("%w: %s must contain one line of 64 hexadecimal digits", ErrKey, path)
	}
	return ed25519.NewKeyFromSeed(seed), nil
}

// createKey writes a temporary file and then links it into place, so that a crash cannot leave a
// partial key.
func createKey(path string) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	_, key, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return err
	}
	f, err := os.CreateTemp(filepath.Dir(path), ".key-*") // mode 0600
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	_, err = f.WriteString(hex.EncodeToString(key.Seed()) + "\n")
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	return os.Link(f.Name(), path) // fails if path exists
}
