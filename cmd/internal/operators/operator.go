// Package operators runs one agent for each operator that a worker serves: those that its owner has named, and those
// that it finds on a ledger.
package operators

import (
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/hex"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"time"
)

const (
	// MaxNamed and MaxDiscovered limit the operators of one worker. Each needs a sandbox process and a cache.
	MaxNamed      = 8
	MaxDiscovered = 8
)

// An Operator is a party for which the worker computes.
type Operator struct {
	Servers    []string          // the base URLs of its orchestrators
	Key        ed25519.PublicKey // the key that they must present; nil if it is not known in advance
	Share      int
	Invitation string
	Discovered bool
}

var cacheName = regexp.MustCompile(`^operator-[0-9a-f]{32}$`)

// CacheDir creates the operator's own cache below root, and deletes the least recently used ones beyond the number
// that one worker can need. It returns "" if root is "".
func (o Operator) CacheDir(root string) (string, error) {
	if root == "" {
		return "", nil
	}
	// Anybody can announce another's endpoint, so the name depends on the key too.
	sum := sha256.Sum256([]byte(hex.EncodeToString(o.Key) + " " + slices.Min(o.Servers)))
	dir := filepath.Join(root, "operator-"+hex.EncodeToString(sum[:16]))
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", err
	}
	now := time.Now()
	if err := os.Chtimes(dir, now, now); err != nil {
		return "", err
	}
	trimCaches(root)
	return dir, nil
}

// trimCaches ignores errors, because other workers may use and trim the same directory.
func trimCaches(root string) {
	entries, _ := os.ReadDir(root)
	var caches []os.FileInfo
	for _, e := range entries {
		if info, err := e.Info(); err == nil && cacheName.MatchString(e.Name()) {
			caches = append(caches, info)
		}
	}
	slices.SortFunc(caches, func(a, b os.FileInfo) int { return b.ModTime().Compare(a.ModTime()) })
	for _, old := range caches[min(len(caches), MaxNamed+MaxDiscovered):] {
		_ = os.RemoveAll(filepath.Join(root, old.Name()))
	}
}
