package transparency

import (
	"crypto/ed25519"

	"github.com/shardy-network/orchestrator/actors/checkpoint"
)

// A Checkpoint is a tree head: the root hash of the first Size leaves. Package checkpoint defines
// its encoding and signature. The ledger's log anchors contain the same signed bytes.
type Checkpoint = checkpoint.Head

// These are the limits on untrusted input.
const (
	MaxCheckpointBytes = checkpoint.MaxBytes // size of a signed checkpoint, including all signatures
	MaxSize            = checkpoint.MaxSize  // number of leaves in a tree
)

var (
	// ErrCheckpoint is returned for a malformed checkpoint.
	ErrCheckpoint = checkpoint.ErrMalformed
	// ErrSignature is returned for a checkpoint that the given key did not sign.
	ErrSignature = checkpoint.ErrSignature
)

// Origin returns the name that identifies the log of the server with the given key.
func Origin(server ed25519.PublicKey) string { return checkpoint.Origin(server) }

// ParseCheckpoint parses the unsigned text of a checkpoint.
func ParseCheckpoint(text string) (Checkpoint, error) { return checkpoint.Parse(text) }

// SignCheckpoint returns c as a signed note. The result is deterministic.
func SignCheckpoint(c Checkpoint, server ed25519.PrivateKey) ([]byte, error) {
	return checkpoint.Sign(c, server)
}

// OpenCheckpoint parses a signed checkpoint and verifies the server's signature.
func OpenCheckpoint(signed []byte, server ed25519.PublicKey) (Checkpoint, error) {
	return checkpoint.Open(signed, server)
}
