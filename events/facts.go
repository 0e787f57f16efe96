package events

import (
	"crypto/sha256"
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Fact is the content of an event: a protobuf message that records something that happened.
type Fact = proto.Message

// factTypes holds the facts by their record type, which is the message name without the package.
var factTypes = func() map[string]protoreflect.MessageType {
	m := make(map[string]protoreflect.MessageType, len(facts))
	for _, f := range facts {
		m[TypeOf(f)] = f.ProtoReflect().Type()
	}
	return m
}()

// ErrUnknownType is returned for a record whose type is not a registered fact. The raw bytes remain
// available in the record.
var ErrUnknownType = errors.New("unknown fact type")

// ErrMalformed is returned for bytes that are not a valid encoding of a fact or an envelope.
var ErrMalformed = errors.New("malformed record")

// TypeOf returns the record type of a fact.
func TypeOf(f Fact) string { return string(f.ProtoReflect().Descriptor().Name()) }

// Corrects reports whether f is a verdict that replaces an earlier, wrong verdict.
func Corrects(f Fact) bool {
	v, ok := f.(interface{ GetCorrects() bool })
	return ok && v.GetCorrects()
}

// Types returns the record types of all facts, grouped by entity type.
func Types() []string {
	names := make([]string, len(facts))
	for i, f := range facts {
		names[i] = TypeOf(f)
	}
	return names
}

// NewFact returns an empty fact of the given record type.
func NewFact(name string) (Fact, error) {
	t, ok := factTypes[name]
	if !ok {
		return nil, fmt.Errorf("%w: %q", ErrUnknownType, name)
	}
	return t.New().Interface(), nil
}

// Decode returns a record's fact.
func Decode(r Record) (Fact, error) {
	f, err := NewFact(r.Type)
	if err != nil {
		return nil, err
	}
	if err := proto.Unmarshal(r.Data, f); err != nil {
		return nil, fmt.Errorf("%w: %s at %s/%d: %w", ErrMalformed, r.Type, r.Stream, r.Rev, err)
	}
	return f, nil
}

// DecodeEnvelope returns a record's metadata.
func DecodeEnvelope(r Record) (*eventv1.Envelope, error) {
	e := new(eventv1.Envelope)
	if err := proto.Unmarshal(r.Meta, e); err != nil {
		return nil, fmt.Errorf("%w: envelope at %s/%d: %w", ErrMalformed, r.Stream, r.Rev, err)
	}
	return e, nil
}

// DigestSize is the length in bytes of the digest in an envelope.
const DigestSize = 16

// Digest returns the digest that an envelope stores for its record's data: the first 16 bytes of
// the SHA-256.
func Digest(data []byte) [DigestSize]byte {
	sum := sha256.Sum256(data)
	return [DigestSize]byte(sum[:DigestSize])
}

// Origin holds the command behind one decision, and the envelope fields that all events of that
// decision share.
type Origin struct {
	ID          CommandID
	Command     *eventv1.Command
	Correlation string
	Node        string
	Epoch       uint64
	Rules       uint32
}
