package transparency

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/shardy-network/orchestrator/events"
)

const (
	leafVersion = 1
	leafJSON    = 1  // flag bit for JSON data
	leafFixed   = 26 // size of the fixed-length header
	hashPrefix  = 0  // byte prepended to a leaf for hashing (RFC 6962, section 2.1)
)

// MaxLeafBytes is the maximum size of a leaf: the largest append plus the stream name, the type
// name and the framing.
const MaxLeafBytes = leafFixed + 4*4 + events.MaxStreamName + events.MaxTypeName + events.MaxAppendBytes

// ErrLeaf is returned for a leaf that is malformed or has an unsupported version.
var ErrLeaf = errors.New("malformed leaf")

// AppendLeaf appends the leaf encoding of r to b.
func AppendLeaf(b []byte, r *events.Record) []byte {
	var head [leafFixed]byte
	head[0] = leafVersion
	if r.JSON {
		head[1] = leafJSON
	}
	copy(head[2:], r.ID[:])
	binary.BigEndian.PutUint64(head[18:], r.Rev)
	b = append(b, head[:]...)
	b = append(binary.BigEndian.AppendUint32(b, uint32(len(r.Stream))), r.Stream...)
	b = append(binary.BigEndian.AppendUint32(b, uint32(len(r.Type))), r.Type...)
	b = append(binary.BigEndian.AppendUint32(b, uint32(len(r.Meta))), r.Meta...)
	return append(binary.BigEndian.AppendUint32(b, uint32(len(r.Data))), r.Data...)
}

// ParseLeaf is the inverse of AppendLeaf. The record has no position or time, and its slices alias
// b.
func ParseLeaf(b []byte) (events.Record, error) {
	var r events.Record
	switch {
	case len(b) > MaxLeafBytes:
		return r, fmt.Errorf("%w: %d bytes, limit %d", ErrLeaf, len(b), MaxLeafBytes)
	case len(b) < leafFixed:
		return r, fmt.Errorf("%w: only %d bytes", ErrLeaf, len(b))
	case b[0] != leafVersion:
		return r, fmt.Errorf("%w: unsupported version %d", ErrLeaf, b[0])
	case b[1]&^leafJSON != 0:
		return r, fmt.Errorf("%w: unknown flags %#x", ErrLeaf, b[1])
	}
	r.JSON = b[1] == leafJSON
	copy(r.ID[:], b[2:])
	r.Rev = binary.BigEndian.Uint64(b[18:])
	rest := b[leafFixed:]
	var fields [4][]byte
	for i := range fields {
		if len(rest) < 4 {
			return events.Record{}, fmt.Errorf("%w: truncated length", ErrLeaf)
		}
		n := binary.BigEndian.Uint32(rest)
		if rest = rest[4:]; uint64(n) > uint64(len(rest)) {
			return events.Record{}, fmt.Errorf("%w: truncated field", ErrLeaf)
		}
		fields[i], rest = rest[:n:n], rest[n:]
	}
	if len(rest) > 0 {
		return events.Record{}, fmt.Errorf("%w: %d trailing bytes", ErrLeaf, len(rest))
	}
	r.Stream, r.Type, r.Meta, r.Data = string(fields[0]), string(fields[1]), fields[2], fields[3]
	return r, nil
}

// LeafHash returns the hash of r's leaf.
func LeafHash(r events.Record) tlog.Hash {
	h, _ := hashLeaf(nil, &r)
	return h
}

// HashLeaf returns the hash of an encoded leaf.
func HashLeaf(leaf []byte) tlog.Hash { return tlog.RecordHash(leaf) }

// hashLeaf is like LeafHash, but encodes into buf and returns it for reuse.
func hashLeaf(buf []byte, r *events.Record) (tlog.Hash, []byte) {
	buf = AppendLeaf(append(buf[:0], hashPrefix), r)
	return sha256.Sum256(buf), buf
}
