package events

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// filler sets every field of a message, so that fields added to the schema are tested too.
type filler struct {
	rng           *rand.Rand
	stringCount   int // the number of strings generated so far
	invalidString int // the string, counted from 1, that is invalid UTF-8
}

func (f *filler) fill(m protoreflect.Message) {
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		field := fields.Get(i)
		if !field.IsList() {
			m.Set(field, f.value(field, m.NewField(field)))
			continue
		}
		for list := m.Mutable(field).List(); list.Len() < 2; {
			list.Append(f.value(field, list.NewElement()))
		}
	}
}

func (f *filler) value(field protoreflect.FieldDescriptor, empty protoreflect.Value) protoreflect.Value {
	n := f.rng.Uint64() >> f.rng.IntN(80)
	switch v := empty.Interface().(type) {
	case protoreflect.Message:
		f.fill(v)
		return empty
	case string:
		if f.stringCount++; f.stringCount == f.invalidString {
			return protoreflect.ValueOf("caf\xe9")
		}
		return protoreflect.ValueOf(string(field.Name()) + "é")
	case []byte:
		return protoreflect.ValueOf(bytes.Repeat([]byte{byte(n)}, int(n%200)))
	case bool:
		return protoreflect.ValueOf(n%2 == 1)
	case protoreflect.EnumNumber:
		return protoreflect.ValueOf(protoreflect.EnumNumber(n))
	case int32:
		return protoreflect.ValueOf(int32(n))
	case int64:
		return protoreflect.ValueOf(-int64(n))
	case uint32:
		return protoreflect.ValueOf(uint32(n))
	}
	return protoreflect.ValueOf(n)
}

// compareWithLibrary fills and encodes a message many times, once with valid strings and then with
// each string invalid in turn. It compares each result with that of the protobuf library.
func compareWithLibrary(t *testing.T, encode func(f *filler, front []byte) (proto.Message, []byte, error)) {
	for round := range 100 {
		f := &filler{rng: rand.New(rand.NewPCG(1, uint64(round))), invalidString: round}
		m, got, err := encode(f, []byte("front"))
		want, wantErr := proto.MarshalOptions{}.MarshalAppend([]byte("front"), m)
		if (err == nil) != (wantErr == nil) || err == nil && !bytes.Equal(got, want) {
			t.Fatalf("%T, round %d: got %x, %v; the protobuf library returns %x, %v", m, round, got, err, want, wantErr)
		}
	}
}

func TestFactEncodingMatchesProtobufLibrary(t *testing.T) {
	for _, fact := range facts {
		compareWithLibrary(t, func(f *filler, front []byte) (proto.Message, []byte, error) {
			m := fact.ProtoReflect().New()
			f.fill(m)
			b, err := appendMessage(front, m.Interface())
			return m.Interface(), b, err
		})
	}
}

func TestCommandEncodingMatchesProtobufLibrary(t *testing.T) {
	schema := new(eventv1.Command).ProtoReflect().Descriptor()
	kinds := schema.Oneofs().Get(0).Fields()
	if schema.Fields().Len() != kinds.Len()+1 {
		t.Fatal("Command has a field besides its time and its kind, which appendCommand does not encode")
	}
	for i := range kinds.Len() {
		compareWithLibrary(t, func(f *filler, front []byte) (proto.Message, []byte, error) {
			c := &eventv1.Command{AtUs: f.rng.Int64N(3) - 1}
			f.fill(c.ProtoReflect().Mutable(kinds.Get(i)).Message())
			b, err := appendCommand(front, c)
			return c, b, err
		})
	}
}
