package openwork

import (
	"bytes"
	"context"
	"encoding/binary"
	"hash/crc32"
	"os"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/events/saved"
	"github.com/shardy-network/orchestrator/projections"
)

// OfOtherLog reports whether the checkpoint file at path refers to an event that log does not
// contain, and has not dropped. It returns false if the file is missing or corrupt.
func OfOtherLog(ctx context.Context, path string, log projections.StreamReader) (bool, error) {
	last, err := saved.ReadAnchor(path)
	if err != nil {
		data, _ := os.ReadFile(path) // A file that cannot be read names no event.
		last = lastEventOfEarlierFormat(data)
	}
	if last.Stream == "" {
		return false, nil
	}
	r, found, err := logread.Optional(log, last.Stream).At(ctx, last.Rev)
	if err != nil || found && r.ID == last.ID {
		return false, err
	}
	horizon, err := logread.Horizon(ctx, log)
	if err != nil {
		return false, err
	}
	return horizon == nil || uint64(last.Pos) > horizon.Position, nil
}

// lastEventOfEarlierFormat returns the last event of a checkpoint of an earlier release, without its checksum, or the
// zero value. Such a file ends with its CRC-32C, and begins as follows, with big-endian numbers:
//
//	offset 0   "shardyw" and a digit
//	offset 8   the event's revision and position, 8 bytes each
//	offset 24  its ID
//	offset 40  's' and 0
//	offset 42  the length of its stream's name (uvarint), and the name
func lastEventOfEarlierFormat(data []byte) saved.Anchor {
	end := len(data) - crc32.Size
	if end < 42 || !bytes.HasPrefix(data, []byte("shardyw")) ||
		crc32.Checksum(data[:end], crc32.MakeTable(crc32.Castagnoli)) != binary.BigEndian.Uint32(data[end:]) {
		return saved.Anchor{}
	}
	rest := data[42:end]
	length, n := binary.Uvarint(rest)
	if n <= 0 || length > uint64(len(rest)-n) {
		return saved.Anchor{}
	}
	stream := string(rest[n:][:length])
	return saved.Anchor{
		Bookmark: events.Bookmark{Stream: stream, Rev: binary.BigEndian.Uint64(data[8:]), ID: events.ID(data[24:])},
		Pos:      events.Position(binary.BigEndian.Uint64(data[16:])),
	}
}
