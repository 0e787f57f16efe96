package pebblelog

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/shardy-network/orchestrator/events"
)

// The Pebble index has the following keys. Positions and revisions in keys are 8 bytes, big endian.
//
//	m/format                    name of the format
//	m/indexed                   tip up to which the segments are indexed, and the number of indexed streams
//	p/<position>                extent of the block that ends with this position
//	s/<stream> 0x00 <revision>  0x01, then uvarints: the number of hidden revisions (all bits set if the stream is
//	                            tombstoned), and the delta-encoded positions from this revision on
//	b/<sha256>                  0x01, time of staging in microseconds, extent of the blob
//
// These keys exist only while blobs may await PurgeStaged (purge.go):
//
//	u/<series> 0x00 <sha256>    first 8 bytes of the hash of each blob of one RemoveStaged; the key has the value's hash
//	m/rebuilt                   last segment, in 4 bytes, at the time when the index was rebuilt without those keys
//
// Format 5 adds these keys. Unlike those above, they cannot be derived from the segments:
//
//	h/<revision>                number of the latest drop, data of a record of the base
//	k/<position>                a gap that ends with this position, or the record of a retired segment (kept.go)
//	r/<segment>                 a run of retired segments that begins with this one, in 4 bytes (retired.go)
//	m/pending                   a drop that is being made (drop.go)
//
// Entries written by formats 1 and 2 are never converted. The integers in their values are 8 bytes,
// big endian, so these values start with 0x00:
//
//	m/archived                  last position of a legacy record that is in an archive
//	e/<position>                record
//	s/<stream> 0x00 <revision>  one position; at revision 0, optionally followed by the number of hidden revisions
//	b/<sha256>                  time of staging, content
//
// Stream names contain no control characters, so 0x00 terminates them unambiguously.
const (
	eventPrefix    = "e/"
	eventsEnd      = "e0"
	streamPrefix   = "s/"
	streamsEnd     = "s0"
	blobPrefix     = "b/"
	blobsEnd       = "b0"
	blockPrefix    = "p/"
	blocksEnd      = "p0"
	basePrefix     = "h/"
	baseEnd        = "h0"
	keptPrefix     = "k/"
	keptEnd        = "k0"
	retiredPrefix  = "r/"
	retiredEnd     = "r0"
	unpurgedPrefix = "u/"
	unpurgedEnd    = "u0"
	keysEnd        = "\xff\xff"
)

// tombstoned is the number of hidden revisions that marks a permanently deleted stream.
const tombstoned = math.MaxUint64

// Format 4 has the layout of format 3. Its number keeps out the releases that do not check whether they know the
// rules and facts of a log.
const format = "shardy event log 4"

// A log gets format 5 with its first drop.
const formatWithGaps = "shardy event log 5"

var (
	olderFormats = []string{"shardy event log 1", "shardy event log 2", "shardy event log 3"}

	keyFormat   = []byte("m/format")
	keyIndexed  = []byte("m/indexed")
	keyArchived = []byte("m/archived")
	keyPending  = []byte("m/pending")
	keyRebuilt  = []byte("m/rebuilt")
)

const (
	eventKeyLen     = len(eventPrefix) + 8
	blobKeyLen      = len(blobPrefix) + 32
	extentSize      = 3 * 4
	segmentValueTag = 0x01 // first byte of stream and blob values in the current format
	maxRun          = 256  // maximum number of positions in one stream entry
)

// indexState is the value of keyIndexed.
type indexState struct {
	tip
	streams uint64
}

func (s indexState) append(b []byte) []byte { return le.AppendUint64(s.tip.append(b), s.streams) }

func parseIndexState(v []byte) (indexState, error) {
	if len(v) != tipSize+8 {
		return indexState{}, malformed("the index state", v)
	}
	return indexState{tip: parseTip((*[tipSize]byte)(v)), streams: le.Uint64(v[tipSize:])}, nil
}

func malformed(subject string, v []byte) error {
	return fmt.Errorf("%w: %s of %d bytes is malformed", events.ErrCorrupt, subject, len(v))
}

func blockKey(b []byte, last uint64) []byte {
	return binary.BigEndian.AppendUint64(append(b, blockPrefix...), last)
}

func appendExtent(b []byte, e extent) []byte {
	return le.AppendUint32(le.AppendUint32(le.AppendUint32(b, e.segment), e.offset), e.size)
}

func parseExtent(v []byte) (extent, error) {
	if len(v) != extentSize || le.Uint32(v[8:]) < frameHeader || le.Uint32(v[8:]) > maxFrame {
		return extent{}, malformed("an extent", v)
	}
	return extent{address: address{segment: le.Uint32(v), offset: le.Uint32(v[4:])}, size: le.Uint32(v[8:])}, nil
}

// keyRangeEnd returns the end of the key range that contains key, or nil for the last range. Pebble
// splits its tables at these boundaries. Job streams and assignment streams have separate ranges,
// because within each the keys mostly arrive in sorted order. A table with keys of only one range
// therefore overlaps few older tables and is rarely rewritten.
func keyRangeEnd(key []byte) []byte {
	for _, end := range []string{
		blobsEnd, eventsEnd, baseEnd, keptEnd, blocksEnd, streamPrefix + "assignment.", streamPrefix + "job-", streamPrefix + "job.",
	} {
		if string(key) < end {
			return []byte(end)
		}
	}
	return nil
}

func eventKey(b []byte, pos uint64) []byte {
	return binary.BigEndian.AppendUint64(append(b, eventPrefix...), pos)
}

func parseEventKey(k []byte) (uint64, error) {
	if len(k) != eventKeyLen || string(k[:len(eventPrefix)]) != eventPrefix {
		return 0, fmt.Errorf("%w: key %q is not an event key", events.ErrCorrupt, k)
	}
	return binary.BigEndian.Uint64(k[len(eventPrefix):]), nil
}

func streamKey(b []byte, stream string, rev uint64) []byte {
	b = append(append(append(b, streamPrefix...), stream...), 0)
	return binary.BigEndian.AppendUint64(b, rev)
}

// streamEnd returns the exclusive upper bound of a stream's keys.
func streamEnd(b []byte, stream string) []byte {
	return append(append(append(b, streamPrefix...), stream...), 1)
}

func parseStreamKey(k []byte) (stream []byte, rev uint64, err error) {
	n := len(k) - 8 - 1
	if n <= len(streamPrefix) || string(k[:len(streamPrefix)]) != streamPrefix || k[n] != 0 {
		return nil, 0, fmt.Errorf("%w: key %q is not a stream key", events.ErrCorrupt, k)
	}
	return k[len(streamPrefix):n], binary.BigEndian.Uint64(k[n+1:]), nil
}

// appendRun appends the value of a stream entry. The positions must be increasing, because each is
// stored as its distance from the one before.
func appendRun(b []byte, hidden uint64, run []uint64) []byte {
	b = binary.AppendUvarint(append(b, segmentValueTag), hidden)
	var before uint64
	for _, pos := range run {
		b = binary.AppendUvarint(b, pos-before)
		before = pos
	}
	return b
}

// A streamEntry is a decoded stream key and its value.
type streamEntry struct {
	stream      []byte // shares memory with the key
	rev, hidden uint64
	positions   []uint64 // positions from rev on; empty if the entry only hides revisions
}

// parseStreamEntry decodes a stream key and its value. Old entries are never converted, so one
// stream may have entries of several formats, and the value's first byte distinguishes them.
func parseStreamEntry(k, v []byte) (e streamEntry, err error) {
	e.stream, e.rev, err = parseStreamKey(k)
	if err != nil {
		return e, err
	}
	switch {
	case len(v) > 1 && v[0] == segmentValueTag:
	case len(v) == 16 && e.rev == 0:
		e.hidden = binary.BigEndian.Uint64(v[8:])
		fallthrough
	case len(v) == 8:
		e.positions = []uint64{binary.BigEndian.Uint64(v)}
		return e, nil
	default:
		return e, malformed("a stream entry", v)
	}
	numbers := make([]uint64, 0, len(v)/2)
	for rest := v[1:]; len(rest) > 0; {
		x, n := binary.Uvarint(rest)
		if n <= 0 {
			return e, malformed("a stream entry", v)
		}
		numbers, rest = append(numbers, x), rest[n:]
	}
	e.hidden = numbers[0]
	e.positions = numbers[1:]
	for i := 1; i < len(e.positions); i++ {
		e.positions[i] += e.positions[i-1]
	}
	return e, nil
}

func blobKey(b []byte, sum *[32]byte) []byte { return append(append(b, blobPrefix...), sum[:]...) }

func appendBlobValue(v []byte, b *blob) []byte {
	return appendExtent(le.AppendUint64(append(v, segmentValueTag), uint64(b.micros)), b.extent)
}

// parseBlobEntry decodes a blob key and its value. Inline content shares memory with v.
func parseBlobEntry(k, v []byte) (b blob, err error) {
	if len(k) != blobKeyLen || string(k[:len(blobPrefix)]) != blobPrefix {
		return b, fmt.Errorf("%w: key %q is not a blob key", events.ErrCorrupt, k)
	}
	b.sum = [32]byte(k[len(blobPrefix):])
	switch {
	case len(v) > 8 && v[0] == segmentValueTag:
		b.micros = int64(le.Uint64(v[1:]))
		b.extent, err = parseExtent(v[1+8:])
	case len(v) >= 8 && len(v) <= 8+events.MaxStagedBytes:
		b.micros = int64(binary.BigEndian.Uint64(v))
		b.inline = v[8:]
	default:
		err = malformed("a blob entry", v)
	}
	return b, err
}
