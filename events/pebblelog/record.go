package pebblelog

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shardy-network/orchestrator/events"
)

// A record is encoded as
//
//	offset 0   version, 1 byte
//	offset 1   flags, 1 byte: 1 = JSON
//	offset 2   CRC-32C of the position (8 bytes, big endian) and of all other bytes of the record, little endian
//	offset 6   time of the append in microseconds since 1970, 8 bytes, little endian
//	offset 14  revision, 8 bytes, little endian
//	offset 22  event id, 16 bytes
//	offset 38  stream, type, metadata, each with its length as uvarint; then data to the end
const (
	recordVersion = 1
	flagJSON      = 1

	offFlags = 1
	offSum   = 2
	offTime  = 6
	offRev   = 14
	offID    = 22
	offNames = 38
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// appendRecord appends the encoding of d to b. It leaves the time, revision and checksum zero; the
// function seal sets them.
func appendRecord(b []byte, stream string, d *events.Draft) []byte {
	var head [offNames]byte
	head[0] = recordVersion
	if d.JSON {
		head[offFlags] = flagJSON
	}
	copy(head[offID:], d.ID[:])
	b = append(b, head[:]...)
	b = binary.AppendUvarint(b, uint64(len(stream)))
	b = append(b, stream...)
	b = binary.AppendUvarint(b, uint64(len(d.Type)))
	b = append(b, d.Type...)
	b = binary.AppendUvarint(b, uint64(len(d.Meta)))
	b = append(b, d.Meta...)
	return append(b, d.Data...)
}

// seal sets the time, revision and checksum of an encoded record.
func seal(b []byte, pos, rev uint64, micros int64) {
	binary.LittleEndian.PutUint64(b[offTime:], uint64(micros))
	binary.LittleEndian.PutUint64(b[offRev:], rev)
	binary.LittleEndian.PutUint32(b[offSum:], checksum(b, pos))
}

// checksum returns the CRC of an encoded record. The position is not stored in the record but is
// part of the sum, so a record that is read for the wrong position does not match.
func checksum(b []byte, pos uint64) uint32 {
	sum := ^uint32(0)
	// Hash the position by hand, because a slice passed to crc32 would escape to the heap.
	for shift := 56; shift >= 0; shift -= 8 {
		sum = castagnoli[byte(sum)^byte(pos>>shift)] ^ sum>>8
	}
	sum = crc32.Update(^sum, castagnoli, b[:offSum])
	return crc32.Update(sum, castagnoli, b[offTime:])
}

// A rawRecord is a parsed record whose slices point into the encoded bytes.
type rawRecord struct {
	id                      events.ID
	json                    bool
	rev                     uint64
	micros                  int64
	stream, typ, meta, data []byte
}

// parseRecord verifies and parses the encoded record at position pos.
func parseRecord(pos uint64, b []byte) (rawRecord, error) {
	var r rawRecord
	switch {
	case len(b) < offNames:
		return r, damaged(pos, "is truncated")
	case b[0] != recordVersion:
		return r, damaged(pos, "has an unknown version")
	case b[offFlags]&^flagJSON != 0:
		return r, damaged(pos, "has unknown flags")
	case checksum(b, pos) != binary.LittleEndian.Uint32(b[offSum:]):
		return r, damaged(pos, "does not match its checksum")
	}
	r.json = b[offFlags]&flagJSON != 0
	r.micros = int64(binary.LittleEndian.Uint64(b[offTime:]))
	r.rev = binary.LittleEndian.Uint64(b[offRev:])
	copy(r.id[:], b[offID:])
	rest := b[offNames:]
	for _, field := range []*[]byte{&r.stream, &r.typ, &r.meta} {
		n, k := binary.Uvarint(rest)
		if k <= 0 || n > uint64(len(rest)-k) {
			return rawRecord{}, damaged(pos, "has a field that extends past its end")
		}
		*field, rest = rest[k:k+int(n)], rest[k+int(n):]
	}
	r.data = rest
	return r, nil
}

func damaged(pos uint64, problem string) error {
	return fmt.Errorf("%w: record at position %d %s", events.ErrCorrupt, pos, problem)
}

// detach copies the metadata and data so that they no longer point into the encoded bytes.
func (r *rawRecord) detach() {
	own := append(append(make([]byte, 0, len(r.meta)+len(r.data)), r.meta...), r.data...)
	r.meta, r.data = own[:len(r.meta)], own[len(r.meta):]
}

// record converts r to an events.Record that shares r's metadata and data.
func (r *rawRecord) record(pos uint64, stream, typ string) events.Record {
	return events.Record{
		Draft:  events.Draft{ID: r.id, Type: typ, JSON: r.json, Meta: slices.Clip(r.meta), Data: r.data},
		Stream: stream, Rev: r.rev, Pos: events.Position(pos),
		Time: time.UnixMicro(r.micros).UTC(),
	}
}

// An interner keeps one string per record type, so that reads do not allocate one per record.
type interner struct {
	strings atomic.Pointer[map[string]string] // copy-on-write
	mu      sync.Mutex                        // serialises writers
}

// maxNames limits the number of interned record types. The schema has about fifty.
const maxNames = 512

// intern returns b as a string. Clients of the log server choose their own types, and each new one
// copies the map, so no more are kept beyond maxNames.
func (n *interner) intern(b []byte) string {
	if m := n.strings.Load(); m != nil {
		if s, ok := (*m)[string(b)]; ok {
			return s
		}
	}
	s := string(b)
	n.mu.Lock()
	defer n.mu.Unlock()
	next := map[string]string{s: s}
	if m := n.strings.Load(); m != nil {
		if len(*m) >= maxNames {
			return s
		}
		for k := range *m {
			next[k] = k
		}
	}
	n.strings.Store(&next)
	return s
}
