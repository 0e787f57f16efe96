package transparency

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/shardy-network/orchestrator/events"
)

const (
	// maxSearchBytes limits the bytes that findChangedByte hashes in its brute-force search.
	// Hashing that many takes about 100 ms.
	maxSearchBytes = 128 << 20
	// maxSearchRevisions is the number of revisions that findOriginalRevision tries for a changed
	// record.
	maxSearchRevisions = 4096
)

// describeChange describes how r differs from the record whose leaf hash is want. It tries to undo
// small changes by brute force. If none produces the hash, it compares the data with the digest in
// the record's envelope.
func describeChange(r events.Record, want tlog.Hash) string {
	was := r
	was.JSON = !r.JSON
	if LeafHash(was) == want {
		return fmt.Sprintf("the JSON flag is %t, was %t", r.JSON, was.JSON)
	}
	if rev, ok := findOriginalRevision(r, want); ok {
		return fmt.Sprintf("the revision is %d, was %d", r.Rev, rev)
	}
	if what, ok := findChangedByte(r, want); ok {
		return what
	}
	env, err := events.DecodeEnvelope(r)
	if err != nil {
		return "the record differs, and its metadata is not an envelope"
	}
	if d := events.Digest(r.Data); len(env.GetDigest()) == len(d) && string(env.GetDigest()) != string(d[:]) {
		return "the data differs: it does not match the digest in the metadata"
	}
	return "the record differs, although its data is consistent with its metadata"
}

func findOriginalRevision(r events.Record, want tlog.Hash) (uint64, bool) {
	leaf := append([]byte{hashPrefix}, AppendLeaf(nil, &r)...)
	first := r.Rev - min(r.Rev, maxSearchRevisions/2)
	for rev := first; rev < first+maxSearchRevisions; rev++ {
		binary.BigEndian.PutUint64(leaf[1+18:], rev)
		if sha256.Sum256(leaf) == want {
			return rev, true
		}
	}
	return 0, false
}

// findChangedByte searches for a single changed byte. For a byte of the data, it also considers
// that the digest in the metadata was updated to match.
func findChangedByte(r events.Record, want tlog.Hash) (string, bool) {
	leaf := append([]byte{hashPrefix}, AppendLeaf(nil, &r)...)
	if len(leaf)*len(leaf)*255 > maxSearchBytes {
		return "", false
	}
	digest := events.Digest(r.Data)
	at := bytes.Index(r.Meta, digest[:])
	for _, f := range leafFields(&r) {
		for i := f.begin; i < f.end; i++ {
			is := leaf[1+i]
			for was := range 256 {
				leaf[1+i] = byte(was)
				if sha256.Sum256(leaf) == want {
					return fmt.Sprintf("byte %d of the %s is 0x%02x, was 0x%02x", i-f.begin, f.name, is, was), true
				}
				if f.name == dataField && at >= 0 && matchesWithDigest(leaf, &r, f, at, want) {
					return fmt.Sprintf("byte %d of the data is 0x%02x, was 0x%02x, and the digest in the metadata was updated to match", i-f.begin, is, was), true
				}
			}
			leaf[1+i] = is
		}
	}
	return "", false
}

// matchesWithDigest reports whether leaf would hash to want if the digest in its metadata matched
// its data. The argument at is the offset of that digest within the metadata. The leaf is restored
// before matchesWithDigest returns.
func matchesWithDigest(leaf []byte, r *events.Record, data leafField, at int, want tlog.Hash) bool {
	meta := leaf[1+data.begin-4-len(r.Meta):]
	field := meta[at : at+events.DigestSize]
	is := [events.DigestSize]byte(field)
	digest := events.Digest(leaf[1+data.begin:])
	copy(field, digest[:])
	sum := sha256.Sum256(leaf)
	copy(field, is[:])
	return sum == want
}

const dataField = "data"

type leafField struct {
	name       string
	begin, end int
}

// leafFields returns the byte ranges of r's fields in its leaf, starting with those most likely to
// be changed.
func leafFields(r *events.Record) []leafField {
	at := leafFixed
	next := func(name string, n int) leafField {
		f := leafField{name, at + 4, at + 4 + n}
		at = f.end
		return f
	}
	stream, typ := next("stream name", len(r.Stream)), next("type", len(r.Type))
	meta, data := next("metadata", len(r.Meta)), next(dataField, len(r.Data))
	return []leafField{data, meta, typ, stream, {"id", 2, 18}, {"revision", 18, leafFixed}}
}
