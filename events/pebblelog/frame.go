package pebblelog

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/klauspost/compress/s2"

	"github.com/shardy-network/orchestrator/events"
)

// A segment is a sequence of frames with the following layout. All integers are little endian.
//
//	offset 0  CRC-32C of the rest of the frame, seeded with the segment's salt plus the frame's offset
//	offset 4  length of the body, 4 bytes
//	offset 8  kind, 1 byte
//	offset 9  body
//
// The salt is random and never exposed, so a client cannot submit content that would be mistaken
// for a frame.
const (
	offLength   = 4
	offKind     = 8
	frameHeader = 9

	maxFrame = 4 << 20 // in bytes; well above the size of a block that holds the largest record
)

// These are the frame kinds. Each comment gives the layout of the body, with sizes in bytes.
const (
	// frameBegin is the first frame of a segment: salt (4), tip of the log before the segment. Its
	// own checksum uses salt 0.
	frameBegin = 1 + iota
	// frameBlock holds records: first position (8), S2-compressed records, each prefixed with its
	// length (4).
	frameBlock
	frameBlob    // frameBlob holds a blob stored by Stage: time (8), SHA-256, S2-compressed content.
	frameHide    // frameHide deletes events of a stream: number of hidden revisions (8), stream name.
	frameUnstage // frameUnstage removes a blob: SHA-256.
	frameErased  // frameErased replaces reclaimed blobs: zeros.
	// frameCommit ends a group, the frames that one sync made durable: offset of the group's first
	// frame (4), time (8). A group without this frame was never acknowledged.
	frameCommit
)

// frameDamagedBlob is the kind that a scan gives to a frameBlob that fails its checksum. It is never stored, and the
// frame has no body, because even the hash in it may be wrong.
const frameDamagedBlob = 0

const (
	beginSize      = frameHeader + 4 + tipSize
	commitSize     = frameHeader + 4 + 8
	blobHeaderSize = 8 + 32
)

// An address is a byte offset in a segment. Segments are numbered from 1.
type address struct{ segment, offset uint32 }

func (a address) plus(n int) address {
	return address{segment: a.segment, offset: a.offset + uint32(n)}
}

func (a address) damaged(problem string) error {
	return fmt.Errorf("%w: segment %s %s at byte %d", events.ErrCorrupt, segmentName(a.segment), problem, a.offset)
}

// An extent is the address and size of a frame.
type extent struct {
	address
	size uint32
}

// A tip describes the end of the log.
type tip struct {
	end    address // address after the last group; zero if there is no segment
	last   uint64  // position of the last event
	micros int64   // time of the last group, in Unix microseconds
}

const tipSize = 4 + 4 + 8 + 8

var le = binary.LittleEndian

func (t tip) append(b []byte) []byte {
	b = le.AppendUint32(le.AppendUint32(b, t.end.segment), t.end.offset)
	return le.AppendUint64(le.AppendUint64(b, t.last), uint64(t.micros))
}

func parseTip(b *[tipSize]byte) tip {
	return tip{
		end:    address{segment: le.Uint32(b[:]), offset: le.Uint32(b[4:])},
		last:   le.Uint64(b[8:]),
		micros: int64(le.Uint64(b[16:])),
	}
}

// appendFrame appends a frame to b, calling fill to append the body. It leaves the checksum zero,
// because that depends on the frame's offset in the segment. sealFrames sets it later.
func appendFrame(b []byte, kind byte, fill func([]byte) []byte) []byte {
	from := len(b)
	b = fill(append(b, 0, 0, 0, 0, 0, 0, 0, 0, kind))
	le.PutUint32(b[from+offLength:], uint32(len(b)-from-frameHeader))
	return b
}

// frameSize returns the total size of the frame that starts with header.
//
// The length has not been verified at this point. It is limited to maxFrame, so that a damaged one
// cannot cause a huge allocation.
func frameSize(header []byte) int {
	return frameHeader + int(min(le.Uint32(header[offLength:]), maxFrame))
}

// frameSum returns the checksum of a frame. It depends on the salt and the offset, so a frame that
// is intact but in the wrong segment or at the wrong place does not match.
func frameSum(frame []byte, salt, offset uint32) uint32 {
	return crc32.Update(salt+offset, castagnoli, frame[offLength:])
}

// sealFrames sets the checksums of consecutive frames that will be written at offset.
func sealFrames(b []byte, salt, offset uint32) {
	for len(b) > 0 {
		n := frameSize(b)
		le.PutUint32(b, frameSum(b[:n], salt, offset))
		b, offset = b[n:], offset+uint32(n)
	}
}

// A frame is a parsed frame. Its checksum is verified and its body is long enough for its kind.
type frame struct {
	extent
	kind byte
	body []byte
}

var minBodySize = [...]int{
	frameBegin: beginSize - frameHeader, frameBlock: 8, frameBlob: blobHeaderSize, frameHide: 8, frameUnstage: 32,
	frameCommit: commitSize - frameHeader,
}

// parseFrame verifies and returns the frame at the start of b.
func parseFrame(b []byte, salt uint32, at address) (frame, error) {
	if len(b) < frameHeader || len(b) < frameSize(b) {
		return frame{}, at.damaged("is truncated")
	}
	b = b[:frameSize(b)]
	if le.Uint32(b) != frameSum(b, salt, at.offset) {
		return frame{}, at.damaged("does not match its checksum")
	}
	f := frame{extent: extent{address: at, size: uint32(len(b))}, kind: b[offKind], body: b[frameHeader:]}
	if f.kind < frameBegin || f.kind > frameCommit || len(f.body) < minBodySize[f.kind] {
		return frame{}, at.damaged("has a frame of unknown kind or invalid length")
	}
	return f, nil
}

// isDamagedBlob reports whether b, which parseFrame has refused, is exactly one frameBlob. The log can do without such
// a frame, but not without any other, so the damage must not have changed the frame's kind or made it cover others.
func isDamagedBlob(b []byte, salt uint32, at address) bool {
	const least = frameHeader + blobHeaderSize
	most := least + s2.MaxEncodedLen(events.MaxStagedBytes)
	if len(b) < least || len(b) > most || len(b) != frameSize(b) || b[offKind] != frameBlob {
		return false
	}
	// If the checksum matches with another kind, the damage is in the kind, and this is no blob.
	other := slices.Clone(b)
	for kind := byte(frameBegin); kind <= frameCommit; kind++ {
		other[offKind] = kind
		if startsWithFrame(other, salt, at) {
			return false
		}
	}
	// If a valid frame starts inside b, the damage is in the length, and skipping b would lose that
	// frame.
	for i := frameHeader; i < len(b); i++ {
		if startsWithFrame(b[i:], salt, at.plus(i)) {
			return false
		}
	}
	return true
}

func startsWithFrame(b []byte, salt uint32, at address) bool {
	return len(b) >= frameHeader && len(b) >= frameSize(b) && le.Uint32(b) == frameSum(b[:frameSize(b)], salt, at.offset)
}

// checkIntact returns an error for a frameDamagedBlob.
func (f frame) checkIntact() error {
	if f.kind == frameDamagedBlob {
		return f.damaged("does not match its checksum")
	}
	return nil
}

// appendCompressed appends data to b as an S2-compressed block.
func appendCompressed(b, data []byte) []byte {
	b = slices.Grow(b, s2.MaxEncodedLen(len(data)))
	// The spare capacity suffices for any result, so Encode writes there and does not allocate.
	//lint:ignore SA1019 S2 is part of the stored format.
	encoded := s2.Encode(b[len(b):cap(b)], data)
	return b[:len(b)+len(encoded)]
}

// decompress checks the frame's kind and decompresses the S2 block that starts skip bytes into the
// body. The result is newly allocated.
func (f frame) decompress(kind byte, skip int) ([]byte, error) {
	if f.kind != kind {
		return nil, f.damaged("has a frame whose kind does not match the index")
	}
	if n, err := s2.DecodedLen(f.body[skip:]); err == nil && n <= maxFrame {
		if data, err := s2.Decode(make([]byte, n), f.body[skip:]); err == nil {
			return data, nil
		}
	}
	return nil, f.damaged("cannot be decompressed")
}

// A block is a sequence of encoded records with consecutive positions.
type block struct {
	first   uint64
	records [][]byte
}

func (b block) last() uint64         { return b.first + uint64(len(b.records)) - 1 }
func (b block) has(pos uint64) bool  { return pos >= b.first && pos-b.first < uint64(len(b.records)) }
func (b block) at(pos uint64) []byte { return b.records[pos-b.first] }

// block decodes a frameBlock into newly allocated memory. It does not verify the checksums of the
// records; parseRecord does.
func (f frame) block() (block, error) {
	data, err := f.decompress(frameBlock, 8)
	if err != nil {
		return block{}, err
	}
	const usualRecord = 256 // in bytes
	b := block{first: le.Uint64(f.body), records: make([][]byte, 0, 1+min(len(data), blockBytes)/usualRecord)}
	for len(data) > 0 {
		if len(data) < 4 || uint64(le.Uint32(data)) > uint64(len(data)-4) {
			return block{}, f.damaged("has a record that extends past the end of its block")
		}
		end := 4 + le.Uint32(data)
		b.records = append(b.records, data[4:end:end])
		data = data[end:]
	}
	return b, nil
}
