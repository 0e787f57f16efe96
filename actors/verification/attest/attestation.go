package attest

import (
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/binary"

	"github.com/shardy-network/orchestrator/actors/signatures"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Checksum returns the value by which replicas of a result are compared. It is the SHA-256 of the
// status (one byte), the fuel used (eight bytes, big-endian) and the SHA-256 of the output.
// Replicas agree if their checksums are equal.
func Checksum(status eventv1.ResultStatus, fuel uint64, output [32]byte) [32]byte {
	var b [1 + 8 + 32]byte
	b[0] = byte(status)
	binary.BigEndian.PutUint64(b[1:], fuel)
	copy(b[9:], output[:])
	return sha256.Sum256(b[:])
}

const attestationTag = "shardy/result/v1\x00"

// A Statement is the description of a result that a worker signs.
type Statement struct {
	Job    string
	Slot   uint32
	Token  uint64 // fencing token, which prevents replay of the signature for another attempt
	Module [32]byte
	Input  [32]byte // hash of the input and any shared data; see Bound
	Status eventv1.ResultStatus
	Fuel   uint64
	Output [32]byte // SHA-256
}

// Bytes returns the signed message. It consists of the domain tag, the job's ID with a two-byte
// length prefix, and then these fields with their sizes in bytes: slot (4), token (8), module (32),
// input (32), status (1), checksum (32) and fuel (8). Integers are big-endian.
func (s Statement) Bytes() []byte {
	b := make([]byte, 0, len(attestationTag)+2+len(s.Job)+4+8+32+32+1+32+8)
	b = append(b, attestationTag...)
	b = binary.BigEndian.AppendUint16(b, uint16(len(s.Job)))
	b = append(b, s.Job...)
	b = binary.BigEndian.AppendUint32(b, s.Slot)
	b = binary.BigEndian.AppendUint64(b, s.Token)
	b = append(b, s.Module[:]...)
	b = append(b, s.Input[:]...)
	b = append(b, byte(s.Status))
	sum := Checksum(s.Status, s.Fuel, s.Output)
	b = append(b, sum[:]...)
	return binary.BigEndian.AppendUint64(b, s.Fuel)
}

// Sign returns the worker's attestation, which is its signature of the statement.
func (s Statement) Sign(key ed25519.PrivateKey) []byte { return signatures.Sign(key, s.Bytes()) }

// Verify reports whether signature is the worker's attestation of the statement. It returns false
// for a malformed key or signature.
func (s Statement) Verify(worker, signature []byte) bool {
	return signatures.Verify(worker, s.Bytes(), signature)
}
