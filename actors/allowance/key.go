package allowance

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
)

// A Key is the secret from which a node derives its random draws for a period. A node numbers its
// keys from 1, and the number is called the opening. The key's hash is recorded before the first
// draw and the key itself after the last, so that an auditor can reproduce every draw.
type Key [sha256.Size]byte

// KeyOf derives a node's key with the serial number opening, which starts at 1, from a secret. The
// secret is thus the only value that must be stored.
func KeyOf(secret []byte, node string, opening uint32) Key {
	mac := hmac.New(sha256.New, secret)
	mac.Write([]byte("draws\x00"))
	mac.Write(binary.BigEndian.AppendUint32(nil, opening))
	mac.Write([]byte(node))
	return Key(mac.Sum(nil))
}

// Commitment returns the hash of the key, which is recorded before the key is used.
func (k Key) Commitment() [sha256.Size]byte { return sha256.Sum256(k[:]) }

// Number returns the two random numbers for a round of a job. They come from HMAC-SHA256 over the
// round (four bytes) and the job's ID, with all integers big-endian. The first eight bytes, check,
// decide whether the referee checks the verdict. The next eight, opinion, decide whether a known
// worker's result, which could be accepted alone, is compared with a second replica anyway.
func (k Key) Number(job string, round uint32) (check, opinion uint64) {
	mac := hmac.New(sha256.New, k[:])
	var buf [64]byte
	mac.Write(append(binary.BigEndian.AppendUint32(buf[:0], round), job...))
	sum := mac.Sum(buf[:0])
	return binary.BigEndian.Uint64(sum), binary.BigEndian.Uint64(sum[8:])
}

// Seed returns the seed for the placement of a slot. It is the first 16 bytes of HMAC-SHA256 over
// "seed", the log head (eight bytes), the slot number and the number of its earlier placements
// (four bytes each), and the job's ID. Without the key, it is impossible to predict which worker
// gets the other replica.
func (k Key) Seed(head uint64, job string, slot, placed uint32) [16]byte {
	mac := hmac.New(sha256.New, k[:])
	var buf [64]byte
	b := binary.BigEndian.AppendUint64(append(buf[:0], "seed"...), head)
	b = binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(b, slot), placed)
	mac.Write(append(b, job...))
	return [16]byte(mac.Sum(buf[:0]))
}
