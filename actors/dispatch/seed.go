package dispatch

import (
	"crypto/sha256"
	"encoding/binary"

	"github.com/shardy-network/orchestrator/actors/allowance"
)

// A randomSource provides the seeds of placements and the numbers of the lottery. Both follow from the key and
// from earlier calls alone, so the same calls produce the same placements.
type randomSource struct {
	key     allowance.Key // the secret from which the seeds are derived
	opening uint32        // the key's serial number; 0 if there is no key
	entropy uint64        // the state of the lottery's generator, which depends on all earlier seeds
}

// UseKey makes the matcher derive all further seeds from a secret key, so that placements cannot be
// predicted. opening is the key's serial number, from 1, which is recorded with each placement.
func (m *Matcher) UseKey(key allowance.Key, opening uint32) {
	m.random.key = key
	m.random.opening = opening
}

// MaxPlaced is the modulus applied to the number of a slot's earlier placements before that number
// goes into a seed. The number is not recorded, so an auditor tries every value below MaxPlaced.
const MaxPlaced = 1000

func (rs *randomSource) seed(head uint64, job string, slot, placed uint32) [16]byte {
	placed %= MaxPlaced
	if rs.opening == 0 {
		return Seed(head, job, slot, placed)
	}
	return rs.key.Seed(head, job, slot, placed)
}

// mix makes all later draws depend on a placement's seed.
func (rs *randomSource) mix(seed [16]byte) { rs.entropy ^= binary.BigEndian.Uint64(seed[:]) }

// below returns a number below n, by SplitMix64.
func (rs *randomSource) below(n int64) int64 {
	rs.entropy += 0x9e3779b97f4a7c15
	z := rs.entropy
	z = (z ^ z>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	return int64((z ^ z>>31) % uint64(n))
}

// Seed returns the seed of a placement without a key. It is the first 16 bytes of the SHA-256 of
// the log head (eight bytes), the job's ID, the slot number (four bytes) and the number of times
// that this matcher has placed the slot before (four bytes), with all integers big-endian.
//
// The count restarts with the dispatcher. It includes placements that never became an attempt
// because the log was unavailable.
func Seed(head uint64, job string, slot, placed uint32) [16]byte {
	b := make([]byte, 0, 64)
	b = binary.BigEndian.AppendUint64(b, head)
	b = append(b, job...)
	b = binary.BigEndian.AppendUint32(b, slot)
	b = binary.BigEndian.AppendUint32(b, placed)
	sum := sha256.Sum256(b)
	return [16]byte(sum[:16])
}

// Pick returns the index of the chosen candidate among n > 0. It is the seed, read as a big-endian
// integer, modulo n.
func Pick(seed [16]byte, n int) int {
	if n <= 1 {
		return 0
	}
	m := uint64(n)
	hi := binary.BigEndian.Uint64(seed[:8]) % m
	lo := binary.BigEndian.Uint64(seed[8:]) % m
	shift := (1 << 32 % m) * (1 << 32 % m) % m // 2^64 mod n; the length of a shortlist fits in an int32
	return int((hi*shift + lo) % m)
}
