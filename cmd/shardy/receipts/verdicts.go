package receipts

import (
	"crypto/ed25519"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/shardy-network/orchestrator/events/durable"
	"github.com/shardy-network/orchestrator/gateway/written"
)

const (
	verdictsDir     = "verdicts" // in an orchestrator's directory
	maxVerdictBytes = 4 << 20    // the size of one file
	blockBytes      = 4 << 10    // the least space that a file is assumed to take
)

// KeepVerdicts durably stores pages of an orchestrator's verdicts, and lists of pages, by their hashes. It
// removes the oldest ones of that orchestrator when they exceed Config.MaxBytes.
func (s *Store) KeepVerdicts(orchestrator []byte, files map[[32]byte][]byte) error {
	if len(orchestrator) != ed25519.PublicKeySize {
		return fmt.Errorf("%w: key of %d bytes", ErrConfig, len(orchestrator))
	}
	// Verdicts prove nothing without receipts, so the orchestrator's directory must exist.
	dir := filepath.Join(s.dir, hex.EncodeToString(orchestrator), verdictsDir)
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	if err := durable.SyncDir(filepath.Dir(dir)); err != nil {
		return err
	}
	for hash, content := range files {
		if err := durable.Replace(filepath.Join(dir, hex.EncodeToString(hash[:])), content); err != nil {
			return err
		}
	}
	return pruneVerdicts(dir, s.cfg.MaxBytes)
}

func pruneVerdicts(dir string, limit int64) error {
	entries, err := os.ReadDir(dir)
	var files []fs.FileInfo
	for _, e := range entries {
		if info, err := e.Info(); err == nil { // Another process may have removed the file.
			files = append(files, info)
		}
	}
	slices.SortFunc(files, func(a, b fs.FileInfo) int { return b.ModTime().Compare(a.ModTime()) })
	for _, f := range files {
		limit -= max(f.Size(), blockBytes)
		if limit < 0 {
			err = errors.Join(err, os.Remove(filepath.Join(dir, f.Name())))
		}
	}
	return err
}

// ReadVerdicts returns the content that KeepVerdicts has stored for a hash in a directory of receipts. It
// returns false if it cannot read any.
func ReadVerdicts(dir string, hash []byte) ([]byte, bool) {
	keys, _ := orchestratorDirs(dir) // dir may be a file that a browser has saved.
	for _, key := range keys {
		content, err := written.File(filepath.Join(dir, key, verdictsDir, hex.EncodeToString(hash)), maxVerdictBytes)
		if err == nil {
			return content, true
		}
	}
	return nil, false
}
