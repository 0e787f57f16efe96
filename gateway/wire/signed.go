package wire

import (
	"crypto/sha256"
	"encoding/binary"
)

// These tags provide domain separation for the protocol's signatures.
const (
	helloTag    = "shardy/hello/v1\x00"
	ownerTag    = "shardy/owner/v1\x00"
	rejectedTag = "shardy/rejected/v1\x00"
	refusedTag  = "shardy/refused/v1\x00"
)

// HelloText returns the bytes that a worker signs to answer a Challenge: the tag, the nonce, the
// server key, the worker's public key and the owner key, which may be empty.
func HelloText(nonce, serverKey, publicKey, ownerKey []byte) []byte {
	return join(helloTag, nonce, serverKey, publicKey, ownerKey)
}

// OwnerText returns the bytes that an owner signs to confirm that it owns the worker.
func OwnerText(nonce, serverKey, publicKey []byte) []byte {
	return join(ownerTag, nonce, serverKey, publicKey)
}

// RejectedText returns the bytes that the orchestrator signs when it refuses to admit a worker: the
// tag, the public key, the reason (4 bytes), the time in microseconds (8 bytes) and the SHA-256 of
// the detail. Numbers are big-endian.
func RejectedText(publicKey []byte, reason uint32, atUs int64, detail string) []byte {
	b := join(rejectedTag, publicKey)
	b = binary.BigEndian.AppendUint32(b, reason)
	b = binary.BigEndian.AppendUint64(b, uint64(atUs))
	sum := sha256.Sum256([]byte(detail))
	return append(b, sum[:]...)
}

// RefusedText returns the bytes that the orchestrator signs when it rejects a result: the tag, the
// public key, the token (8 bytes), the reason (4 bytes) and the time in microseconds (8 bytes).
// Numbers are big-endian.
func RefusedText(publicKey []byte, token uint64, reason uint32, atUs int64) []byte {
	b := join(refusedTag, publicKey)
	b = binary.BigEndian.AppendUint64(b, token)
	b = binary.BigEndian.AppendUint32(b, reason)
	return binary.BigEndian.AppendUint64(b, uint64(atUs))
}

func join(tag string, parts ...[]byte) []byte {
	b := make([]byte, 0, len(tag)+4*32+32)
	b = append(b, tag...)
	for _, p := range parts {
		b = append(b, p...)
	}
	return b
}
