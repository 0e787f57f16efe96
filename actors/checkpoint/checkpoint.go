// Package checkpoint encodes and decodes checkpoints of a server's log. A checkpoint is a signed
// note that contains the log's origin, size and Merkle root.
//
// Encoding is deterministic, and [Open] accepts only checkpoints that the given key signed. The
// package has no access to the log, so it cannot check that two checkpoints are consistent. Two
// checkpoints with the same size and different roots never are.
package checkpoint

import (
	"bytes"
	"crypto/ed25519"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/mod/sumdb/note"
	"golang.org/x/mod/sumdb/tlog"
)

// These are the limits on untrusted input.
const (
	// MaxBytes is the maximum size of a signed checkpoint, including all its signatures.
	MaxBytes = 16 << 10
	// MaxSize is the maximum number of leaves in a tree. The hash indexes of a larger tree would
	// overflow.
	MaxSize = 1 << 61
)

var (
	// ErrMalformed is returned for input that is not a checkpoint.
	ErrMalformed = errors.New("malformed checkpoint")
	// ErrSignature is returned for a checkpoint that the given key did not sign.
	ErrSignature = errors.New("checkpoint is not signed by this key")
)

// A Head is the content of a checkpoint: the root hash of the first Size leaves of a log's Merkle
// tree.
type Head struct {
	Origin string    // name of the log
	Size   int64     // number of leaves
	Root   tlog.Hash // RFC 6962 tree hash
}

// Origin returns the name of the log of the server with this key.
func Origin(server ed25519.PublicKey) string {
	return "shardy/" + hex.EncodeToString(server[:min(8, len(server))])
}

// Text returns the text that is signed.
func (c Head) Text() string {
	return fmt.Sprintf("%s\n%d\n%s\n", c.Origin, c.Size, base64.StdEncoding.EncodeToString(c.Root[:]))
}

// Parse parses the text of a checkpoint. It ignores extension lines, which are signed but have no
// meaning in this package.
func Parse(text string) (Head, error) {
	if len(text) > MaxBytes {
		return Head{}, fmt.Errorf("%w: %d bytes, limit %d", ErrMalformed, len(text), MaxBytes)
	}
	body, ended := strings.CutSuffix(text, "\n")
	lines := strings.Split(body, "\n")
	if !ended || len(lines) < 3 {
		return Head{}, fmt.Errorf("%w: want origin, size and root on a line each", ErrMalformed)
	}
	if slices.Contains(lines, "") {
		return Head{}, fmt.Errorf("%w: empty line", ErrMalformed)
	}
	size, err := ParseNumber(lines[1])
	if err != nil {
		return Head{}, fmt.Errorf("%w: size %w", ErrMalformed, err)
	}
	root, err := ParseHash(lines[2])
	if err != nil {
		return Head{}, fmt.Errorf("%w: root %w", ErrMalformed, err)
	}
	return Head{Origin: lines[0], Size: size, Root: root}, nil
}

// ErrNumber is returned for an invalid size or index.
var ErrNumber = errors.New("is not a decimal number in range")

// ParseNumber parses a size or an index, which must consist of decimal digits without a leading
// zero.
func ParseNumber(s string) (int64, error) {
	n, err := strconv.ParseInt(s, 10, 64)
	if err != nil || n < 0 || n > MaxSize || strconv.FormatInt(n, 10) != s {
		return 0, ErrNumber
	}
	return n, nil
}

// ErrHash is returned for an invalid root hash.
var ErrHash = errors.New("is not a base64-encoded hash")

// ParseHash parses a root hash, which must be in canonical standard base64.
func ParseHash(s string) (h tlog.Hash, err error) {
	b, err := base64.StdEncoding.Strict().DecodeString(s)
	if err != nil || len(b) != tlog.HashSize || base64.StdEncoding.EncodeToString(b) != s {
		return h, ErrHash
	}
	return tlog.Hash(b), nil
}

// Sign returns the checkpoint as a signed note. Ed25519 signatures are deterministic, so the same
// checkpoint always yields the same bytes.
func Sign(c Head, server ed25519.PrivateKey) ([]byte, error) {
	s, err := newSigner(c.Origin, server)
	if err != nil {
		return nil, err
	}
	signed, err := note.Sign(&note.Note{Text: c.Text()}, s)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	return signed, nil
}

// Open parses a signed checkpoint and verifies that the server's key signed it under the
// checkpoint's origin. It ignores other signatures, such as those of witnesses.
func Open(signed []byte, server ed25519.PublicKey) (Head, error) {
	if len(signed) > MaxBytes {
		return Head{}, fmt.Errorf("%w: %d bytes, limit %d", ErrMalformed, len(signed), MaxBytes)
	}
	origin, _, _ := bytes.Cut(signed, []byte("\n"))
	vkey, err := note.NewEd25519VerifierKey(string(origin), server)
	if err != nil {
		return Head{}, fmt.Errorf("%w: %w", ErrSignature, err)
	}
	v, err := note.NewVerifier(vkey)
	if err != nil {
		return Head{}, fmt.Errorf("%w: origin: %w", ErrMalformed, err)
	}
	n, err := note.Open(signed, note.VerifierList(v))
	if err != nil {
		kind := ErrMalformed
		if _, ok := errors.AsType[*note.UnverifiedNoteError](err); ok {
			kind = ErrSignature
		} else if _, ok := errors.AsType[*note.InvalidSignatureError](err); ok {
			kind = ErrSignature
		}
		return Head{}, fmt.Errorf("%w: %w", kind, err)
	}
	return Parse(n.Text)
}

// Read parses a signed checkpoint without verifying its signatures. Use it only for checkpoints
// that have already passed [Open].
func Read(signed []byte) (Head, error) {
	if len(signed) > MaxBytes {
		return Head{}, fmt.Errorf("%w: %d bytes, limit %d", ErrMalformed, len(signed), MaxBytes)
	}
	end := bytes.LastIndex(signed, []byte("\n\n"))
	if end < 0 {
		return Head{}, fmt.Errorf("%w: no signatures", ErrMalformed)
	}
	return Parse(string(signed[:end+1]))
}

// VerifierKey returns the server's public key in the format that tools for signed notes use.
func VerifierKey(server ed25519.PublicKey) (string, error) {
	return note.NewEd25519VerifierKey(Origin(server), server)
}

// signer implements [note.Signer] with a crypto/ed25519 private key.
type signer struct {
	name string
	hash uint32
	key  ed25519.PrivateKey
}

// ErrKey is returned for an invalid signing key.
var ErrKey = errors.New("server key is not an ed25519 key")

func newSigner(name string, key ed25519.PrivateKey) (note.Signer, error) {
	if len(key) != ed25519.PrivateKeySize {
		return nil, ErrKey
	}
	vkey, err := note.NewEd25519VerifierKey(name, key.Public().(ed25519.PublicKey))
	if err != nil {
		return nil, err
	}
	v, err := note.NewVerifier(vkey)
	if err != nil {
		return nil, fmt.Errorf("origin %q: %w", name, err)
	}
	return &signer{name: name, hash: v.KeyHash(), key: key}, nil
}

func (s *signer) Name() string                    { return s.name }
func (s *signer) KeyHash() uint32                 { return s.hash }
func (s *signer) Sign(msg []byte) ([]byte, error) { return ed25519.Sign(s.key, msg), nil }
