package pebblelog

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/klauspost/compress/s2"

	"github.com/shardy-network/orchestrator/events"
)

// A segment is a run of frames. All their numbers are little endian.
//
//	offset 0  CRC-32C of all that follows, begun with the segment's salt plus the frame's offset
//	offset 4  length of the body, 4 bytes
//	offset 8  kind, 1 byte
//	offset 9  body
//
// The salt is drawn and never shown, so that nobody can submit content that passes for a frame.
const (
	offLength   = 4
	offKind     = 8
	frameHeader = 9

	maxFrame = 4 << 20 // bytes: well above a block with the largest record
)

// The kinds of frames, with their bodies.
const (
	frameBegin   = 1 + iota // salt (4), tip of the log before the segment. First in a segment; its own salt is 0
	frameBlock              // first position (8), S2 block of records, each behind its length (4)
	frameBlob               // time (8), SHA-256, S2 block of the content
	frameHide               // hidden revisions (8), name of the stream
	frameUnstage            // SHA-256
	frameErased             // zeros where a blob was
	frameCommit             // offset of the group's first frame (4), time (8). A group without it was never acknowledged
)

const (
	beginSize      = frameHeader + 4 + tipSize
	commitSize     = frameHeader + 4 + 8
	blobHeaderSize = 8 + 32
)

// address is a place in the segments, which are numbered from 1.
type address struct{ segment, offset uint32 }

func (a address) plus(n int) address { return address{a.segment, a.offset + uint32(n)} }

func (a address) damaged(problem string) error {
	return fmt.Errorf("%w: segment %s %s at byte %d", events.ErrCorrupt, segmentName(a.segment), problem, a.offset)
}

// extent is where a frame lies.
type extent struct {
	address
	size uint32
}

// tip is the end of a log.
type tip struct {
	end    address // behind the last group; zero: there is no segment
	last   uint64  // position
	micros int64   // time of the last group
}

const tipSize = 4 + 4 + 8 + 8

var le = binary.LittleEndian

func (t tip) append(b []byte) []byte {
	b = le.AppendUint32(le.AppendUint32(b, t.end.segment), t.end.offset)
	return le.AppendUint64(le.AppendUint64(b, t.last), uint64(t.micros))
}

func parseTip(b *[tipSize]byte) tip {
	return tip{address{le.Uint32(b[:]), le.Uint32(b[4:])}, le.Uint64(b[8:]), int64(le.Uint64(b[16:]))}
}

// appendFrame adds a frame with the body that fill appends. It has no checksum until it has a place: see sealFrames.
func appendFrame(b []byte, kind byte, fill func([]byte) []byte) []byte {
	from := len(b)
	b = fill(append(b, 0, 0, 0, 0, 0, 0, 0, 0, kind))
	le.PutUint32(b[from+offLength:], uint32(len(b)-from-frameHeader))
	return b
}

// frameSize is the size of the frame that begins with this header.
func frameSize(header []byte) int {
	return frameHeader + int(min(le.Uint32(header[offLength:]), maxFrame))
}

func frameSum(frame []byte, salt, offset uint32) uint32 {
	return crc32.Update(salt+offset, castagnoli, frame[offLength:])
}

// sealFrames gives a run of frames their checksums.
func sealFrames(b []byte, salt, offset uint32) {
	for len(b) > 0 {
		n := frameSize(b)
		le.PutUint32(b, frameSum(b[:n], salt, offset))
		b, offset = b[n:], offset+uint32(n)
	}
}

// frame is one whose checksum was right, and whose body is long enough for its kind.
type frame struct {
	extent
	kind byte
	body []byte
}

var minBodySize = [...]int{
	frameBegin: beginSize - frameHeader, frameBlock: 8, frameBlob: blobHeaderSize, frameHide: 8, frameUnstage: 32,
	frameCommit: commitSize - frameHeader,
}

// parseFrame checks the frame at the front of b.
func parseFrame(b []byte, salt uint32, at address) (frame, error) {
	if len(b) < frameHeader || len(b) < frameSize(b) {
		return frame{}, at.damaged("is cut short")
	}
	b = b[:frameSize(b)]
	if le.Uint32(b) != frameSum(b, salt, at.offset) {
		return frame{}, at.damaged("does not match its checksum")
	}
	f := frame{extent{at, uint32(len(b))}, b[offKind], b[frameHeader:]}
	if f.kind < frameBegin || f.kind > frameCommit || len(f.body) < minBodySize[f.kind] {
		return frame{}, at.damaged("has a frame of an unknown form")
	}
	return f, nil
}

// appendPacked adds data as an S2 block.
func appendCompressed(b, data []byte) []byte {
	b = slices.Grow(b, s2.MaxEncodedLen(len(data)))
	return b[:len(b)+len(s2.Encode(b[len(b):cap(b)], data))]
}

// unpack returns the content of the S2 block that follows so many bytes of the body, in memory of its own.
func (f frame) decompress(kind byte, skip int) ([]byte, error) {
	if f.kind != kind {
		return nil, f.damaged("has another frame than the index says")
	}
	if n, err := s2.DecodedLen(f.body[skip:]); err == nil && n <= maxFrame {
		if data, err := s2.Decode(make([]byte, n), f.body[skip:]); err == nil {
			return data, nil
		}
	}
	return nil, f.damaged("cannot be decompressed")
}

// block is a run of encoded records with consecutive positions.
type block struct {
	first   uint64
	records [][]byte
}

func (b block) last() uint64         { return b.first + uint64(len(b.records)) - 1 }
func (b block) has(pos uint64) bool  { return pos >= b.first && pos-b.first < uint64(len(b.records)) }
func (b block) at(pos uint64) []byte { return b.records[pos-b.first] }

func (f frame) block() (block, error) {
	data, err := f.decompress(frameBlock, 8)
	if err != nil {
		return block{}, err
	}
	const usualRecord = 256 // bytes
	b := block{first: le.Uint64(f.body), records: make([][]byte, 0, 1+min(len(data), blockBytes)/usualRecord)}
	for len(data) > 0 {
		if len(data) < 4 || uint64(le.Uint32(data)) > uint64(len(data)-4) {
			return block{}, f.damaged("has a record beyond the end of its block")
		}
		end := 4 + le.Uint32(data)
		b.records, data = append(b.records, data[4:end:end]), data[end:]
	}
	return b, nil
}
