package sample

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
)

// A Key is the secret of one draw.
type Key [sha256.Size]byte

// KeyOf derives the key of a pipeline's draw from the orchestrator's secret.
func KeyOf(secret []byte, pipeline string, draw uint32) Key {
	mac := hmac.New(sha256.New, secret)
	mac.Write(binary.BigEndian.AppendUint32([]byte("sample\x00"), draw))
	mac.Write([]byte(pipeline))
	return Key(mac.Sum(nil))
}

// Commitment returns the hash that is recorded before the key is used.
func (k Key) Commitment() []byte {
	sum := sha256.Sum256(k[:])
	return sum[:]
}

// Rank returns the number by which a draw orders a chunk, lowest first. It is the first eight bytes of
// the SHA-256 of the key and the chunk's number (four bytes). Both integers are big-endian.
func (k Key) Rank(chunk uint32) uint64 {
	var b [sha256.Size + 4]byte
	copy(b[:], k[:])
	binary.BigEndian.PutUint32(b[sha256.Size:], chunk)
	sum := sha256.Sum256(b[:])
	return binary.BigEndian.Uint64(sum[:])
}
