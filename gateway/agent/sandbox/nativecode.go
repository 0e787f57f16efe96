package sandbox

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
)

// A cache entry consists of the engine's key (32 bytes), the compiled code, and a CRC-32C of both.
// The key covers what the module's name does not, such as the CPU's features. The checksum detects
// corruption but not tampering, so the cache must not be writable by other users.
const (
	entryOverhead = 32 + crc32.Size
	maxEntry      = 1024 * mebibyte
	// entryPart is the most bytes of an entry that one frame carries.
	entryPart = 256 << 10
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli) // CPUs have an instruction for it

// nativeCode is the child's view of the compilation cache. The child cannot open files, so the
// parent sends it a module's entry before the module, and fetches a new entry afterwards. The
// exported methods are those of wazero's file cache.
type nativeCode struct {
	offered  []byte // the entry from the parent, for the next compilation
	produced []byte // the part of the new entry that the parent has not fetched
}

// receive adds the payload of a frameOffer to the offered entry.
func (n *nativeCode) receive(payload []byte) error {
	if len(payload) < 8 || binary.LittleEndian.Uint64(payload) > maxEntry {
		return fmt.Errorf("%w: offer frame of %d bytes", ErrProtocol, len(payload))
	}
	if n.offered == nil {
		n.offered = make([]byte, 0, binary.LittleEndian.Uint64(payload))
	}
	n.offered = append(n.offered, payload[8:]...)
	return nil
}

// nextPart returns the next part of the new entry, or nothing at its end.
func (n *nativeCode) nextPart() []byte {
	part := n.produced[:min(len(n.produced), entryPart)]
	n.produced = n.produced[len(part):]
	if len(n.produced) == 0 {
		n.produced = nil
	}
	return part
}

// lookup returns the offered code if it is intact and has the given key.
func (n *nativeCode) lookup(key [32]byte) ([]byte, bool) {
	if len(n.offered) < entryOverhead || [32]byte(n.offered) != key {
		return nil, false
	}
	end := len(n.offered) - crc32.Size
	return n.offered[len(key):end], binary.BigEndian.Uint32(n.offered[end:]) == crc32.Checksum(n.offered[:end], castagnoli)
}

func (n *nativeCode) Get(key [32]byte) (io.ReadCloser, bool, error) {
	code, ok := n.lookup(key)
	if !ok {
		return nil, false, nil
	}
	return io.NopCloser(bytes.NewReader(code)), true, nil
}

func (n *nativeCode) Add(key [32]byte, code io.Reader) error {
	entry := bytes.NewBuffer(key[:])
	if sized, ok := code.(interface{ Len() int }); ok {
		entry.Grow(sized.Len() + crc32.Size)
	}
	if _, err := io.Copy(entry, code); err != nil {
		return err
	}
	n.produced = binary.BigEndian.AppendUint32(entry.Bytes(), crc32.Checksum(entry.Bytes(), castagnoli))
	return nil
}

// Delete does nothing, because the parent replaces an entry that the child had to compile again.
func (*nativeCode) Delete([32]byte) error { return nil }
