package events

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
)

// These are the field numbers of Envelope, which Encode serialises without the protobuf library.
// Envelopes make up most of the bytes that a decision writes, and encoding all of them into one
// buffer is much cheaper than building a message for each. TestEncode compares the result with that
// of the generated code.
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

// Encode converts the facts of one decision into drafts. The command is stored in the envelope of
// the first draft.
func Encode(o Origin, facts []Fact) ([]Draft, error) {
	const usualRecord = 256 // in bytes
	e := Encoder{buf: make([]byte, 0, usualRecord*(len(facts)+1))}
	return e.Encode(o, facts)
}

// Encoder encodes successive decisions and reuses its buffers. The zero value is ready to use.
type Encoder struct {
	buf, command []byte
	drafts       []Draft
}

// Encode is like the function [Encode], but the drafts that it returns are valid only until the
// next call.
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

// appendEnvelope appends the encoded Envelope of the record with the given index. Fields with a
// zero value are omitted, as is usual in protobuf.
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
