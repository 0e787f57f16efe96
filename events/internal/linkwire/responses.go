package linkwire

import (
	"encoding/binary"
	"math"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/shardy-network/orchestrator/events"
)

// The functions of this file decode only the usual form of two of EventStoreDB's responses. They
// report false for any other message, valid or not, which the caller leaves to the generated code.

// An ordered reads a message whose fields are in the order of their numbers, as all servers send them.
type ordered struct {
	rest []byte
	ok   *bool // cleared when a required field is missing
}

// next consumes the next field if it has the given tag.
func (o *ordered) next(tag uint64) (field, bool) {
	if len(o.rest) == 0 || uint64(o.rest[0]) != tag {
		return field{}, false
	}
	f, n := nextField(o.rest)
	if n < 0 {
		return field{}, false
	}
	o.rest = o.rest[n:]
	return f, true
}

func (o *ordered) number(n uint64) uint64 {
	f, _ := o.next(n<<3 | varintTag)
	return f.number
}

func (o *ordered) bytes(n uint64) []byte {
	f, _ := o.next(n<<3 | bytesTag)
	return f.bytes
}

// message consumes a required field that holds a message.
func (o *ordered) message(n uint64) ordered {
	f, found := o.next(n<<3 | bytesTag)
	*o.ok = *o.ok && found
	return ordered{f.bytes, o.ok}
}

// end requires that all fields have been consumed.
func (o *ordered) end() { *o.ok = *o.ok && len(o.rest) == 0 }

// uuid consumes a structured UUID in field 1.
func (o *ordered) uuid() (id events.ID) {
	outer := o.message(1)
	inner := outer.message(1)
	binary.BigEndian.PutUint64(id[:8], inner.number(1))
	binary.BigEndian.PutUint64(id[8:], inner.number(2))
	inner.end()
	outer.end()
	return id
}

// streamName consumes a StreamIdentifier.
func (o *ordered) streamName(n uint64) []byte {
	m := o.message(n)
	name := m.bytes(3)
	m.end()
	return name
}

// A BatchSuccess is the response to a BatchAppend that has written its events.
type BatchSuccess struct {
	Correlation events.ID
	Stream      []byte
	At          events.Appended
}

// ParseBatchSuccess decodes a BatchAppendResponse that reports a revision and a position.
func ParseBatchSuccess(b []byte) (s BatchSuccess, ok bool) {
	ok = true
	response := ordered{b, &ok}
	s.Correlation = response.uuid()
	success := response.message(3)
	rev, hasRev := success.next(1<<3 | varintTag)
	position := success.message(3)
	s.At = events.Appended{Rev: rev.number, Pos: events.Position(position.number(1))}
	position.number(2)
	position.end()
	success.end()
	s.Stream = response.streamName(4)
	// The response repeats the expectation, as a revision or as one of three empty messages.
	response.number(5)
	echoed := len(response.bytes(6)) + len(response.bytes(7)) + len(response.bytes(8))
	response.end()
	return s, ok && hasRev && echoed == 0 && s.At.Pos > 0 && max(s.At.Rev, uint64(s.At.Pos)) <= math.MaxInt64
}

// ParseReadEvent decodes a ReadResponse with an event that has a position and is not a resolved link.
func ParseReadEvent(b []byte) (r events.Record, ok bool) {
	ok = true
	response := ordered{b, &ok}
	read := response.message(1)
	event := read.message(1)
	read.number(3)
	read.end()
	response.end()
	r.ID, r.Stream, r.Rev = event.uuid(), string(event.streamName(2)), event.number(3)
	event.number(4)
	r.Pos = events.Position(event.number(5))
	ticks := int64(-1) // the creation time, in units of 100 ns since 1970
	for f, more := event.next(6<<3 | bytesTag); more; f, more = event.next(6<<3 | bytesTag) {
		entry := ordered{f.bytes, &ok}
		key, value := entry.bytes(1), entry.bytes(2)
		entry.end()
		ok = ok && utf8.Valid(key) && utf8.Valid(value)
		switch string(key) {
		case "type":
			r.Type = string(value)
		case "content-type":
			r.JSON = string(value) == JSONContent
		case "created":
			var err error
			ticks, err = strconv.ParseInt(string(value), 10, 64)
			ok = ok && err == nil
		}
	}
	r.Meta, r.Data = event.bytes(7), event.bytes(8)
	event.end()
	r.Time = time.Unix(ticks/1e7, ticks%1e7*100).UTC()
	return r, ok && r.Stream != "" && r.Type != "" && r.Pos > 0 && max(r.Rev, uint64(r.Pos)) <= math.MaxInt64 &&
		ticks >= 0 && ticks <= math.MaxInt64/100
}
