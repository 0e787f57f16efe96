package events

import (
	"encoding/base32"
	"encoding/binary"
	"errors"
	"time"
)

// EntityIDLen is the length of an entity ID, which is 128 bits in lower-case Crockford base 32.
const EntityIDLen = 26

// ErrBadID is returned for a string that is not a valid entity ID.
var ErrBadID = errors.New("malformed id")

var crockford = base32.NewEncoding("0123456789abcdefghjkmnpqrstvwxyz").WithPadding(base32.NoPadding)

// NewEntityID returns an ID that sorts by time. It is a version 7 UUID (RFC 9562, section 5.7)
// built from the given time and random bytes.
func NewEntityID(at time.Time, random [10]byte) string {
	var b [16]byte
	binary.BigEndian.PutUint64(b[:], uint64(at.UnixMilli())<<16)
	copy(b[6:], random[:])
	b[6] = b[6]&0x0f | 0x70
	b[8] = b[8]&0x3f | 0x80
	return crockford.EncodeToString(b[:])
}

// DeriveEntityID returns an ID that depends only on the given parts. It is a version 8 UUID built
// from their SHA-256.
func DeriveEntityID(parts ...[]byte) string {
	id := NewCommandID(parts...)
	return crockford.EncodeToString(id[:])
}

// sharedPrefixLen is the number of characters that related IDs share. It divides the IDs into a
// million ranges, and leaves abbreviated IDs distinct.
const sharedPrefixLen = 4

// WithPrefixOf returns id with its first characters replaced by those of another ID, so that the two
// sort close to each other. Both must be valid IDs.
func WithPrefixOf(other, id string) string { return other[:sharedPrefixLen] + id[sharedPrefixLen:] }

// SortsByTime reports whether id was created by [NewEntityID].
func SortsByTime(id string) bool {
	b, err := crockford.DecodeString(id)
	return err == nil && len(b) == 16 && b[6]>>4 == 7
}

// CheckEntityID returns ErrBadID unless id has the length and alphabet of the IDs that
// [NewEntityID] and [DeriveEntityID] return.
func CheckEntityID(id string) error {
	if len(id) != EntityIDLen {
		return ErrBadID
	}
	if _, err := crockford.DecodeString(id); err != nil {
		return ErrBadID
	}
	return nil
}
