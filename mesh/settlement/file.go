package settlement

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/durable"
)

// The layout of the state file is as follows. Integers are big endian.
//
//	magic     8 bytes, including the format version
//	sum       4 bytes: CRC-32C of everything after it
//	genesis   32 bytes: hash of the chain's genesis
//	sender    32 bytes: public key of the paying account
//	created   8 bytes: when the state was created, in Unix microseconds
//	skipped   8 bytes: number of log records skipped as too old
//	before    8 bytes: position of the record processed before the last one, or 0
//	last      8 bytes: position of the last record processed, or 0
//	id        16 bytes: ID of that record
//	state     the remainder: an encoded SettlerState
const (
	magic        = "shardyB1"
	headerBytes  = len(magic) + 4 + 32 + 32 + 4*8 + 16
	maxFileBytes = 1 << 30
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// fileHeader is the fixed-size header of the state file.
type fileHeader struct {
	genesis [32]byte
	sender  [32]byte
	created time.Time
	skipped uint64
	logMark logMark
}

// logMark identifies the last record processed, so that a restart can verify that the log is the
// same one. It is never a gap, and may be a record that was skipped for its type.
type logMark struct {
	before, last events.Position
	id           events.ID
}

// encode returns the contents of the state file for an encoded SettlerState.
func (t fileHeader) encode(state []byte) []byte {
	b := make([]byte, len(magic)+4, headerBytes+len(state))
	copy(b, magic)
	b = append(b, t.genesis[:]...)
	b = append(b, t.sender[:]...)
	b = binary.BigEndian.AppendUint64(b, uint64(t.created.UnixMicro()))
	b = binary.BigEndian.AppendUint64(b, t.skipped)
	b = binary.BigEndian.AppendUint64(b, uint64(t.logMark.before))
	b = binary.BigEndian.AppendUint64(b, uint64(t.logMark.last))
	b = append(b, t.logMark.id[:]...)
	b = append(b, state...)
	binary.BigEndian.PutUint32(b[len(magic):], crc32.Checksum(b[len(magic)+4:], castagnoli))
	return b
}

// decodeFile verifies and splits a state file. The returned state aliases b.
func decodeFile(b []byte) (t fileHeader, state []byte, err error) {
	if len(b) < headerBytes || string(b[:len(magic)]) != magic {
		return fileHeader{}, nil, fmt.Errorf("%w: the file is truncated or has an unknown format", ErrDamaged)
	}
	if sum := binary.BigEndian.Uint32(b[len(magic):]); sum != crc32.Checksum(b[len(magic)+4:], castagnoli) {
		return fileHeader{}, nil, fmt.Errorf("%w: checksum mismatch", ErrDamaged)
	}
	r := bytes.NewReader(b[len(magic)+4:])
	var numbers struct{ Born, Passed, Before, Last uint64 }
	_, err1 := io.ReadFull(r, t.genesis[:])
	_, err2 := io.ReadFull(r, t.sender[:])
	err3 := binary.Read(r, binary.BigEndian, &numbers)
	_, err4 := io.ReadFull(r, t.logMark.id[:])
	if err := errors.Join(err1, err2, err3, err4); err != nil {
		return fileHeader{}, nil, fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	t.created, t.skipped = time.UnixMicro(int64(numbers.Born)), numbers.Passed
	t.logMark.before, t.logMark.last = events.Position(numbers.Before), events.Position(numbers.Last)
	return t, b[headerBytes:], nil
}

// storage persists the state file. When write returns nil, the data MUST be durable. When it fails,
// the storage holds either the new or the previous contents.
type storage interface {
	// read returns the last contents written, or os.ErrNotExist.
	read() ([]byte, error)
	write(b []byte) error
}

// diskStorage is a storage backed by a file.
type diskStorage struct{ path string }

func (d diskStorage) read() ([]byte, error) {
	info, err := os.Stat(d.path)
	if err != nil {
		return nil, err
	}
	if info.Size() > maxFileBytes {
		return nil, fmt.Errorf("%w: the file is too large (%d bytes)", ErrDamaged, info.Size())
	}
	return os.ReadFile(d.path)
}

// write replaces the file atomically. The temporary file has a fixed name, so that repeated crashes
// leave at most one behind.
func (d diskStorage) write(b []byte) error {
	temp := d.path + ".new"
	f, err := os.OpenFile(temp, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(b)
	if err == nil {
		err = f.Sync()
	}
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	if err := os.Rename(temp, d.path); err != nil {
		return err
	}
	return durable.SyncDir(filepath.Dir(d.path))
}
