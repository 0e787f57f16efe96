// Package operators runs one agent for each operator that a worker serves: those that its owner has named, and those
// that it finds on a ledger.
//
// The search asks the bootstrap addresses or else the named operators, and then also those that it has found, whose
// URLs it stores beside the worker's key. It runs about every 20 seconds, and leaves an operator that has not renewed
// its offer for two minutes. An operator whose tasks the worker has refused for two minutes because of its pay ranks
// last for an hour, so that a waiting one replaces it. Package offer decides which offers can be believed, and which
// operators can pay.
//
// This package is not offered to other programs, and may change in any release.
package operators

import (
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/hex"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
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
	// InvitationFile is the source of Invitation, or empty if that was given directly.
	InvitationFile string
	Discovered     bool
}

// Same reports whether both are the same party, because they have an address or the key in common.
func (o *Operator) Same(other *Operator) bool {
	inBoth := func(server string) bool {
		return slices.ContainsFunc(other.Servers, func(s string) bool { return canonical(s) == canonical(server) })
	}
	return o.Key != nil && o.Key.Equal(other.Key) || slices.ContainsFunc(o.Servers, inBoth)
}

var defaultPorts = map[string]string{"http": ":80", "https": ":443"}

// canonical returns a URL with its host in lower case and without a default port.
func canonical(server string) string {
	u, err := url.Parse(server)
	if err != nil {
		return server
	}
	u.Host = strings.TrimSuffix(strings.ToLower(u.Host), defaultPorts[u.Scheme])
	return u.String()
}

func (o *Operator) equal(other *Operator) bool {
	return o.String() == other.String() && o.Invitation == other.Invitation && o.Discovered == other.Discovered
}

// String returns the operator as a value of --operator, which contains no secret.
func (o *Operator) String() string {
	parts := slices.Sorted(slices.Values(o.Servers))
	if o.Share > 1 {
		parts = append(parts, "share="+strconv.Itoa(o.Share))
	}
	if o.Key != nil {
		parts = append(parts, "key="+hex.EncodeToString(o.Key))
	}
	if o.InvitationFile != "" {
		parts = append(parts, "invitation-file="+o.InvitationFile)
	}
	return strings.Join(parts, ",")
}

var cacheName = regexp.MustCompile(`^operator-[0-9a-f]{32}$`)

// CacheDir creates the operator's own cache below root, and deletes the least recently used ones beyond the number
// that one worker can need. It returns "" if root is "".
func (o *Operator) CacheDir(root string) (string, error) {
	if root == "" {
		return "", nil
	}
	dir := filepath.Join(root, o.DirName())
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", err
	}
	now := time.Now()
	if err := os.Chtimes(dir, now, now); err != nil {
		return "", err
	}
	caches := Caches(root)
	for _, old := range caches[min(len(caches), MaxNamed+MaxDiscovered):] {
		_ = os.RemoveAll(old) // Another worker may be using or removing it.
	}
	return dir, nil
}

// DirName returns the name for a directory with the operator's files.
func (o *Operator) DirName() string {
	// Anybody can announce another's endpoint, so the name depends on the key too.
	sum := sha256.Sum256([]byte(hex.EncodeToString(o.Key) + " " + slices.Min(o.Servers)))
	return "operator-" + hex.EncodeToString(sum[:16])
}

// Caches returns the operators' caches below root, the most recently used first. It ignores errors, because other
// workers may use and trim the same directory.
func Caches(root string) (dirs []string) {
	entries, _ := os.ReadDir(root)
	var caches []os.FileInfo
	for _, e := range entries {
		if info, err := e.Info(); err == nil && cacheName.MatchString(e.Name()) {
			caches = append(caches, info)
		}
	}
	slices.SortFunc(caches, func(a, b os.FileInfo) int { return b.ModTime().Compare(a.ModTime()) })
	for _, cache := range caches {
		dirs = append(dirs, filepath.Join(root, cache.Name()))
	}
	return dirs
}
