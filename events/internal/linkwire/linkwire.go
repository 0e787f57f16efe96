// Package linkwire encodes and decodes the frequent messages between an orchestrator and a remote log without the
// generated code: those of the log link (see link.proto), and three of EventStoreDB's protocol (see streams.proto).
// Every event travels once to the server and once to each cluster member, and the generated code makes ten or more
// allocations each time. The tests compare this package with it.
//
// Decoded events refer to the memory of their message.
package linkwire

import (
	"errors"
	"iter"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/shardy-network/orchestrator/events"
)

// ErrMalformed is returned for a message that is not valid protobuf, or whose fields have invalid values.
var ErrMalformed = errors.New("malformed message of the log link")

// A field is one field of a message. Only the value that matches its wire type is set.
type field struct {
	tag    uint64 // the field's number and wire type; compare it with varintTag or bytesTag
	number uint64
	bytes  []byte
}

// The wire types, to be combined with a field number that is shifted left by three bits. All field numbers are below 16,
// so a tag is one byte.
const (
	varintTag = 0
	bytesTag  = 2
)

// fields yields the fields of a message. If the message is malformed, it sets *err and stops. It also stops once *err is
// set by the caller.
func fields(b []byte, err *error) iter.Seq[field] {
	return func(yield func(field) bool) {
		for len(b) > 0 && *err == nil {
			f, n := nextField(b)
			if n < 0 {
				*err = ErrMalformed
				return
			}
			if b = b[n:]; !yield(f) {
				return
			}
		}
	}
}

// nextField returns the first field of b and its length, which is negative if the field is malformed.
func nextField(b []byte) (f field, n int) {
	number, typ, head := protowire.ConsumeTag(b)
	if head < 0 {
		return f, head
	}
	f.tag = protowire.EncodeTag(number, typ)
	switch typ {
	case protowire.VarintType:
		f.number, n = protowire.ConsumeVarint(b[head:])
	case protowire.BytesType:
		f.bytes, n = protowire.ConsumeBytes(b[head:])
		f.bytes = f.bytes[:len(f.bytes):len(f.bytes)]
	default:
		n = protowire.ConsumeFieldValue(number, typ, b[head:])
	}
	if n < 0 {
		return f, n
	}
	return f, head + n
}

func numberSize(v uint64) int {
	if v == 0 {
		return 0
	}
	return 1 + protowire.SizeVarint(v)
}

func appendNumber(b []byte, field byte, v uint64) []byte {
	if v == 0 {
		return b
	}
	return protowire.AppendVarint(append(b, field<<3|varintTag), v)
}

// nestedSize returns the size of a field that holds a message of the given size.
func nestedSize(size int) int { return 1 + protowire.SizeBytes(size) }

func appendHeader(b []byte, field byte, size int) []byte {
	return protowire.AppendVarint(append(b, field<<3|bytesTag), uint64(size))
}

func bytesSize(n int) int {
	if n == 0 {
		return 0
	}
	return nestedSize(n)
}

func appendBytes[T string | []byte](b []byte, field byte, v T) []byte {
	if len(v) == 0 {
		return b
	}
	return append(appendHeader(b, field, len(v)), v...)
}

// eventSize returns the size of a LinkEvent.
func eventSize(d *events.Draft) int {
	return bytesSize(len(d.ID)) + bytesSize(len(d.Type)) + numberSize(protowire.EncodeBool(d.JSON)) + bytesSize(len(d.Data)) + bytesSize(len(d.Meta))
}

// appendEvent appends a field that holds a LinkEvent.
func appendEvent(b []byte, field byte, d *events.Draft) []byte {
	b = appendHeader(b, field, eventSize(d))
	b = appendBytes(b, 1, d.ID[:])
	b = appendBytes(b, 2, d.Type)
	b = appendNumber(b, 3, protowire.EncodeBool(d.JSON))
	b = appendBytes(b, 4, d.Data)
	return appendBytes(b, 5, d.Meta)
}

// parseEvent decodes a LinkEvent, and returns the length of its ID. The draft has the ID only if that length is right.
func parseEvent(b []byte) (d events.Draft, idBytes int, err error) {
	for f := range fields(b, &err) {
		switch f.tag {
		case 1<<3 | bytesTag:
			idBytes = len(f.bytes)
			copy(d.ID[:], f.bytes)
		case 2<<3 | bytesTag:
			d.Type = string(f.bytes)
		case 3<<3 | varintTag:
			d.JSON = f.number != 0
		case 4<<3 | bytesTag:
			d.Data = f.bytes
		case 5<<3 | bytesTag:
			d.Meta = f.bytes
		}
	}
	return d, idBytes, err
}
