package linkwire

import (
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/shardy-network/orchestrator/events"
)

// A Request is a LinkRequest.
type Request struct {
	Appends []Append
	Blobs   []Blob
}

// An Append is a LinkAppend.
type Append struct {
	Number     uint64
	Parts      []Part
	More       bool
	PatienceMs uint32
	Chain      uint64
}

// A Part is a LinkPart.
type Part struct {
	Stream   string
	Expected int64
	Events   []events.Draft
	// InvalidID is set by ParseRequest if the ID of an event does not have 16 bytes. That makes only its append fail.
	InvalidID bool
}

// A Blob is a LinkBlob.
type Blob struct{ Sum, Data []byte }

// AppendTo adds a to the encoded Request b.
func (a *Append) AppendTo(b []byte) []byte {
	more := protowire.EncodeBool(a.More)
	size := numberSize(a.Number) + numberSize(more) + numberSize(uint64(a.PatienceMs)) + numberSize(a.Chain)
	for i := range a.Parts {
		size += nestedSize(a.Parts[i].size())
	}
	b = appendHeader(slices.Grow(b, nestedSize(size)), 1, size)
	b = appendNumber(b, 1, a.Number)
	for i := range a.Parts {
		p := &a.Parts[i]
		b = appendHeader(b, 2, p.size())
		b = appendBytes(b, 1, p.Stream)
		b = appendNumber(b, 2, protowire.EncodeZigZag(p.Expected))
		for j := range p.Events {
			b = appendEvent(b, 3, &p.Events[j])
		}
	}
	b = appendNumber(b, 3, more)
	b = appendNumber(b, 4, uint64(a.PatienceMs))
	return appendNumber(b, 5, a.Chain)
}

func (p *Part) size() int {
	size := bytesSize(len(p.Stream)) + numberSize(protowire.EncodeZigZag(p.Expected))
	for i := range p.Events {
		size += nestedSize(eventSize(&p.Events[i]))
	}
	return size
}

// Message encodes a Request that holds only the blob.
func (x Blob) Message() []byte {
	size := bytesSize(len(x.Sum)) + bytesSize(len(x.Data))
	b := appendHeader(make([]byte, 0, nestedSize(size)), 2, size)
	return appendBytes(appendBytes(b, 1, x.Sum), 2, x.Data)
}

// ParseRequest decodes a LinkRequest.
func ParseRequest(b []byte) (r Request, err error) {
	for f := range fields(b, &err) {
		switch f.tag {
		case 1<<3 | bytesTag:
			var a Append
			a, err = parseAppend(f.bytes)
			r.Appends = append(r.Appends, a)
		case 2<<3 | bytesTag:
			var x Blob
			x, err = parseBlob(f.bytes)
			r.Blobs = append(r.Blobs, x)
		}
	}
	return r, err
}

func parseAppend(b []byte) (a Append, err error) {
	for f := range fields(b, &err) {
		switch f.tag {
		case 1<<3 | varintTag:
			a.Number = f.number
		case 2<<3 | bytesTag:
			if a.Parts == nil {
				a.Parts = make([]Part, 0, 2) // Most appends have a condition and one stream.
			}
			var p Part
			p, err = parsePart(f.bytes)
			a.Parts = append(a.Parts, p)
		case 3<<3 | varintTag:
			a.More = f.number != 0
		case 4<<3 | varintTag:
			a.PatienceMs = uint32(f.number)
		case 5<<3 | varintTag:
			a.Chain = f.number
		}
	}
	return a, err
}

func parsePart(b []byte) (p Part, err error) {
	for f := range fields(b, &err) {
		switch f.tag {
		case 1<<3 | bytesTag:
			p.Stream = string(f.bytes)
		case 2<<3 | varintTag:
			p.Expected = protowire.DecodeZigZag(f.number)
		case 3<<3 | bytesTag:
			var d events.Draft
			var idBytes int
			d, idBytes, err = parseEvent(f.bytes)
			p.Events, p.InvalidID = append(p.Events, d), p.InvalidID || idBytes != len(d.ID)
		}
	}
	return p, err
}

func parseBlob(b []byte) (x Blob, err error) {
	for f := range fields(b, &err) {
		switch f.tag {
		case 1<<3 | bytesTag:
			x.Sum = f.bytes
		case 2<<3 | bytesTag:
			x.Data = f.bytes
		}
	}
	return x, err
}

// MaxErased is the number of blobs that one Erase call may name.
const MaxErased = 1 << 20
