package events

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
)

// Numbers of the fields of Envelope, which Encode writes by hand: the envelope is most of what a decision writes, and
// one buffer for all of it saves the greater part of the cost. A test holds it to the generated code.
const (
	envelopeIndex       = 1
	envelopeCount       = 2
	envelopeCommand     = 3
	envelopeCorrelation = 4
	envelopeNode        = 5
	envelopeEpoch       = 6
	envelopeRules       = 7
	envelopeDigest      = 8
)

// Encode turns the facts of one decision into drafts: the command travels on the first one.
func Encode(o Origin, facts []Fact) ([]Draft, error) {
	const usualRecord = 256 // bytes
	e := Encoder{buf: make([]byte, 0, usualRecord*(len(facts)+1))}
	return e.Encode(o, facts)
}

// Encoder encodes one decision after the other in the same memory. The zero value is ready.
type Encoder struct {
	buf, command []byte
	drafts       []Draft
}

// Encode is the function of that name, but its drafts are good until the next call only.
func (e *Encoder) Encode(o Origin, facts []Fact) (_ []Draft, err error) {
	e.buf, e.drafts = e.buf[:0], e.drafts[:0]
	if o.Command != nil {
		if e.command, err = appendCommand(e.command[:0], o.Command); err != nil {
			return nil, fmt.Errorf("encode command: %w", err)
		}
	}
	for i, f := range facts {
		begin := len(e.buf)
		if e.buf, err = appendMessage(e.buf, f); err != nil {
			return nil, fmt.Errorf("encode %s: %w", TypeOf(f), err)
		}
		data, end := slices.Clip(e.buf[begin:]), len(e.buf)
		e.buf = o.appendEnvelope(e.buf, i, len(facts), e.command, Digest(data))
		e.drafts = append(e.drafts, Draft{ID: o.ID.Event(i), Type: TypeOf(f), Data: data, Meta: slices.Clip(e.buf[end:])})
	}
	return e.drafts, nil
}

// appendEnvelope encodes the Envelope of the record with this index. Fields without a value are left out, as everywhere
// in protobuf.
func (o Origin) appendEnvelope(b []byte, index, count int, command []byte, digest [DigestSize]byte) []byte {
	b = appendNumber(b, envelopeIndex, uint64(index))
	b = appendNumber(b, envelopeCount, uint64(count))
	if index == 0 && o.Command != nil {
		b = protowire.AppendTag(b, envelopeCommand, protowire.BytesType)
		b = protowire.AppendBytes(b, command)
	}
	b = appendText(b, envelopeCorrelation, o.Correlation)
	b = appendText(b, envelopeNode, o.Node)
	b = appendNumber(b, envelopeEpoch, o.Epoch)
	b = appendNumber(b, envelopeRules, uint64(o.Rules))
	b = protowire.AppendTag(b, envelopeDigest, protowire.BytesType)
	return protowire.AppendBytes(b, digest[:])
}

func appendNumber(b []byte, field protowire.Number, v uint64) []byte {
	if v == 0 {
		return b
	}
	return protowire.AppendVarint(protowire.AppendTag(b, field, protowire.VarintType), v)
}

func appendText(b []byte, field protowire.Number, s string) []byte {
	if s == "" {
		return b
	}
	return protowire.AppendString(protowire.AppendTag(b, field, protowire.BytesType), s)
}
