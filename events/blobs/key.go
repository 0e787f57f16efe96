package blobs

import (
	"encoding/hex"
	"fmt"
	"net/url"
	"path/filepath"
	"strings"
)

// keyLen is the length of a key: "ab/cd/" and 64 hex digits.
const keyLen = 6 + 64

// Key returns a blob's name in the bucket, which has two directory levels: "ab/cd/abcd...".
func Key(sum [32]byte) string {
	name := hex.EncodeToString(sum[:])
	return name[:2] + "/" + name[2:4] + "/" + name
}

// ParseKey is the inverse of Key.
func ParseKey(key string) (sum [32]byte, err error) {
	if len(key) != keyLen {
		return sum, fmt.Errorf("blob key has the wrong length of %d bytes", len(key))
	}
	if _, err := hex.Decode(sum[:], []byte(key[6:])); err != nil {
		return sum, fmt.Errorf("blob key: %w", err)
	}
	if Key(sum) != key {
		return [32]byte{}, fmt.Errorf("blob key %q is not in canonical form", key)
	}
	return sum, nil
}

// isTemporary reports whether key is a blob's key followed by a random part and the given suffix.
func isTemporary(key, suffix string) bool {
	if len(key) <= keyLen || !strings.HasSuffix(key, suffix) {
		return false
	}
	_, err := ParseKey(key[:keyLen])
	return err == nil
}

// DirOf returns the directory of the store that [Open] would open at an address, or "" if it is not a directory.
func DirOf(at string) string {
	path, _, _ := localPath(at) // Open reports an invalid address.
	return path
}

// localPath reports whether a store's address refers to a local directory, and returns its path if
// so.
func localPath(at string) (path string, local bool, err error) {
	if at == "" {
		return "", false, fmt.Errorf("%w: the address is empty", ErrConfig)
	}
	if !strings.Contains(at, "://") {
		return at, true, nil
	}
	u, err := url.Parse(at)
	if err != nil { // Do not wrap err: it quotes the URL, which may contain a password.
		return "", false, fmt.Errorf("%w: the address is not a valid URL: escape reserved characters", ErrConfig)
	}
	if u.Scheme != "file" {
		return "", false, nil
	}
	if u.Host != "" && u.Host != "." || u.RawQuery != "" || u.Path == "" {
		return "", false, fmt.Errorf("%w: %q: want file:///path", ErrConfig, u.Redacted())
	}
	return filepath.FromSlash(u.Path), true, nil
}
