package blobs

import (
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"io"
	"strings"
	"time"
)

// A pack is one object in the bucket that holds several small blobs. It keeps its name when blobs are
// removed from it, and never gains one, so its size identifies its set of blobs. It consists of:
//
//	packMagic
//	the number of blobs, 4 bytes
//	for each blob, its SHA-256 and its size in 4 bytes
//	the content of the blobs, in the same order
//
// Numbers are big-endian.
const (
	packMagic      = "shardy pack 1\n"
	packEntryBytes = 32 + 4
	packPrefix     = "packs/"

	// A pack ends with the blob that reaches one of these limits.
	maxPackBlobs = 4096
	maxPackBytes = 1 << 20
	// maxPackFile bounds the size of an encoded pack.
	maxPackFile = 2 << 20
)

// A packID is the time at which a pack was begun, in microseconds, followed by 8 random bytes.
type packID [16]byte

func newPackID() (id packID) {
	binary.BigEndian.PutUint64(id[:], uint64(time.Now().UnixMicro()))
	rand.Read(id[8:]) // never fails
	return id
}

// stripe returns one of the random bytes.
func (id packID) stripe() byte { return id[len(id)-1] }

// packKeyLen is the length of a pack's key: the prefix, "ab/" and 32 hex digits.
const packKeyLen = len(packPrefix) + 3 + 32

// key returns the pack's name in the bucket.
func (id packID) key() string {
	name := hex.EncodeToString(id[:])
	return packPrefix + name[30:] + "/" + name
}

// parsePackKey is the inverse of packID.key.
func parsePackKey(key string) (id packID, ok bool) {
	if len(key) != packKeyLen {
		return id, false
	}
	_, err := hex.Decode(id[:], []byte(key[packKeyLen-32:]))
	return id, err == nil && id.key() == key
}

// isTemporaryPack reports whether key belongs to an interrupted upload of a pack to a directory.
func isTemporaryPack(key string) bool {
	_, ok := parsePackKey(key[:min(len(key), packKeyLen)])
	return ok && strings.HasSuffix(key, ".tmp")
}

// A packedBlob is a blob in a pack. Its content has not been compared with its hash.
type packedBlob struct {
	sum  [32]byte
	data []byte
}

func encodePack(blobs []packedBlob) []byte {
	b := binary.BigEndian.AppendUint32([]byte(packMagic), uint32(len(blobs)))
	for _, p := range blobs {
		b = binary.BigEndian.AppendUint32(append(b, p.sum[:]...), uint32(len(p.data)))
	}
	for _, p := range blobs {
		b = append(b, p.data...)
	}
	return b
}

// readPackList reads the list of blobs at the start of a pack of the given size.
func readPackList(r io.Reader, size int64) ([]Ref, error) {
	var head [len(packMagic) + 4]byte
	if size < int64(len(head)) || size > maxPackFile {
		return nil, fmt.Errorf("%w: its pack has the invalid size of %d bytes", ErrCorrupt, size)
	}
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return nil, err
	}
	n, left := int64(binary.BigEndian.Uint32(head[len(packMagic):])), size-int64(len(head))
	if string(head[:len(packMagic)]) != packMagic || n*packEntryBytes > left {
		return nil, fmt.Errorf("%w: its pack has an invalid header", ErrCorrupt)
	}
	list := make([]byte, n*packEntryBytes)
	if _, err := io.ReadFull(r, list); err != nil {
		return nil, err
	}
	refs := make([]Ref, n)
	for i := range refs {
		entry := list[i*packEntryBytes:]
		refs[i] = Ref{Sum: [32]byte(entry), Size: uint64(binary.BigEndian.Uint32(entry[32:]))}
		left -= packEntryBytes + int64(refs[i].Size)
	}
	if left != 0 {
		return nil, fmt.Errorf("%w: its pack does not have the size that its header gives", ErrCorrupt)
	}
	return refs, nil
}

// readPackContent reads the rest of a pack, after readPackList has returned refs.
func readPackContent(r io.Reader, refs []Ref) ([]packedBlob, error) {
	size := uint64(0)
	for _, ref := range refs {
		size += ref.Size
	}
	content := make([]byte, size)
	if _, err := io.ReadFull(r, content); err != nil {
		return nil, err
	}
	blobs := make([]packedBlob, len(refs))
	for i, ref := range refs {
		blobs[i], content = packedBlob{ref.Sum, content[:ref.Size:ref.Size]}, content[ref.Size:]
	}
	return blobs, nil
}
