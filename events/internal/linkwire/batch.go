package linkwire

import (
	"encoding/binary"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/shardy-network/orchestrator/events"
)

// A BatchAppend is one message of EventStoreDB's BatchAppend call.
type BatchAppend struct {
	Correlation events.ID
	// Only the first message of an append has a Stream, and with it Want and Timeout.
	Stream  string
	Want    events.Expect
	Timeout time.Duration // 0 leaves it to the server
	Events  []events.Draft
	Final   bool
}

// Message returns the encoded BatchAppendRequest.
func (m *BatchAppend) Message() []byte {
	const overhead = 128 // an upper bound for the fields around the options, and around each event
	size := overhead + len(m.Stream)
	for i := range m.Events {
		size += overhead + len(m.Events[i].Type) + len(m.Events[i].Data) + len(m.Events[i].Meta)
	}
	b := appendUUID(make([]byte, 0, size), m.Correlation)
	if m.Stream != "" {
		b = appendNested(b, 2, m.appendOptions)
	}
	for i := range m.Events {
		b = appendNested(b, 3, func(b []byte) []byte { return appendProposed(b, &m.Events[i]) })
	}
	return appendNumber(b, 4, protowire.EncodeBool(m.Final))
}

func (m *BatchAppend) appendOptions(b []byte) []byte {
	b = appendBytes(appendHeader(b, 1, bytesSize(len(m.Stream))), 3, m.Stream)
	switch rev, at := m.Want.Rev(); {
	case at:
		b = protowire.AppendVarint(append(b, 2<<3|varintTag), rev) // A member of a oneof is sent even if it is 0.
	case m.Want == events.Absent:
		b = appendHeader(b, 3, 0)
	case m.Want == events.Exists:
		b = appendHeader(b, 5, 0)
	default:
		b = appendHeader(b, 4, 0)
	}
	if m.Timeout <= 0 {
		return b
	}
	seconds, nanos := uint64(m.Timeout/time.Second), uint64(m.Timeout%time.Second)
	return appendNumber(appendNumber(appendHeader(b, 7, numberSize(seconds)+numberSize(nanos)), 1, seconds), 2, nanos)
}

// appendProposed appends the fields of a ProposedMessage.
func appendProposed(b []byte, d *events.Draft) []byte {
	b = appendUUID(b, d.ID)
	for _, entry := range [][2]string{{"content-type", ContentType(d.JSON)}, {"type", d.Type}} {
		b = appendHeader(b, 2, bytesSize(len(entry[0]))+bytesSize(len(entry[1])))
		b = appendBytes(appendBytes(b, 1, entry[0]), 2, entry[1])
	}
	return appendBytes(appendBytes(b, 3, d.Meta), 4, d.Data)
}

// appendUUID appends a structured UUID as field 1.
func appendUUID(b []byte, id events.ID) []byte {
	high, low := binary.BigEndian.Uint64(id[:8]), binary.BigEndian.Uint64(id[8:])
	size := numberSize(high) + numberSize(low)
	b = appendHeader(appendHeader(b, 1, nestedSize(size)), 1, size)
	return appendNumber(appendNumber(b, 1, high), 2, low)
}

// appendNested appends a field whose content is written by content, and then inserts its length.
func appendNested(b []byte, field byte, content func([]byte) []byte) []byte {
	start := len(b)
	b = content(b)
	var buf [1 + binary.MaxVarintLen64]byte
	header := appendHeader(buf[:0], field, len(b)-start)
	b = append(b, header...)
	copy(b[start+len(header):], b[start:])
	copy(b[start:], header)
	return b
}
