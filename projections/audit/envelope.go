package audit

import (
	"errors"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/shardy-network/orchestrator/events"
)

// envelope holds the fields of eventv1.Envelope that the replay needs. The command stays encoded,
// because it accounts for most of the decoding cost. Only the first record of a decision carries
// one.
type envelope struct {
	index, count uint32
	rules        uint32
	command      []byte // nil if there is none
	digest       []byte
}

// These are the field numbers of eventv1.Envelope.
const (
	envelopeIndex   = 1
	envelopeCount   = 2
	envelopeCommand = 3
	envelopeRules   = 7
	envelopeDigest  = 8
)

var errEnvelope = errors.New("metadata is not an envelope")

// parseEnvelope decodes an envelope without copying. The returned slices alias meta.
func parseEnvelope(meta []byte) (envelope, error) {
	var e envelope
	for len(meta) > 0 {
		num, kind, n := protowire.ConsumeTag(meta)
		if n < 0 {
			return e, errEnvelope
		}
		meta = meta[n:]
		switch {
		case kind == protowire.VarintType && (num == envelopeIndex || num == envelopeCount || num == envelopeRules):
			var v uint64
			if v, n = protowire.ConsumeVarint(meta); n < 0 {
				return e, errEnvelope
			}
			e.setNumber(num, uint32(v))
		case kind == protowire.BytesType && num == envelopeCommand:
			var b []byte
			if b, n = protowire.ConsumeBytes(meta); n < 0 || e.command != nil {
				return e, errEnvelope
			}
			e.command = b[:len(b):len(b)]
		case kind == protowire.BytesType && num == envelopeDigest:
			if e.digest, n = protowire.ConsumeBytes(meta); n < 0 {
				return e, errEnvelope
			}
		default:
			if n = protowire.ConsumeFieldValue(num, kind, meta); n < 0 {
				return e, errEnvelope
			}
		}
		meta = meta[n:]
	}
	return e, nil
}

func (e *envelope) setNumber(num protowire.Number, v uint32) {
	switch num {
	case envelopeIndex:
		e.index = v
	case envelopeCount:
		e.count = v
	default:
		e.rules = v
	}
}

// inconsistency describes how the envelope contradicts itself or the record's ID. It returns "" for
// a valid envelope.
func (e *envelope) inconsistency(id events.ID) string {
	switch {
	case e.count == 0:
		return "the envelope's fact count is zero"
	case e.index >= e.count:
		return "the envelope's index is not less than its fact count"
	case uint32(id[14])<<8|uint32(id[15]) != e.index:
		return "the index in the record's ID differs from the envelope's"
	case e.index == 0 && e.command == nil:
		return "the first fact of a decision carries no command"
	case e.index != 0 && e.command != nil:
		return "a later fact of a decision carries a command"
	case e.rules == 0:
		return "the envelope has no rules version"
	case len(e.digest) != events.DigestSize:
		return "the envelope has no valid digest"
	}
	return ""
}
