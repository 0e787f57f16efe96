package operator

import (
	"fmt"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
)

// repeatedLimits is the maximum number of elements of each repeated field in a request. The limits
// are enforced before decoding, because an empty job takes two bytes on the wire but hundreds in
// memory. Exceeding one fails the whole request. Some fields have a tighter limit that is checked
// after decoding, and that fails only the affected job of a batch. A repeated field that no service
// declares is always rejected, and a test fails.
var repeatedLimits = mergeServices(func(s *service) fieldLimits { return s.limits })

const (
	maxStates = 16 // states in one filter
	maxParts  = 64 // for fields that have a tighter limit after decoding
)

// countedMessage describes a message type that contains repeated fields, directly or in nested
// messages.
type countedMessage struct {
	fields map[protowire.Number]*countedField
}

// countedField is a repeated field, or a message field that contains repeated fields.
type countedField struct {
	name   string
	index  int             // index of the field's counter, below maxCounted
	limit  int             // 1 if the field is not repeated
	packed packedKind      // the packed encoding that the field may use
	nested *countedMessage // nil if the field contains no repeated fields
}

type packedKind uint8

const (
	unpacked packedKind = iota
	varints
	fixed32
	fixed64
)

// maxCounted is the maximum number of counted fields in one message type, which a test verifies.
const maxCounted = 8

// countedTypes describes, by name, the message types that occur in requests and in chunk manifests.
var countedTypes = func() map[protoreflect.FullName]*countedMessage {
	types := map[protoreflect.FullName]*countedMessage{}
	for _, m := range methods {
		countType(types, m.Input())
	}
	if d, err := protoregistry.GlobalFiles.FindDescriptorByName(manifestType); err == nil {
		countType(types, d.(protoreflect.MessageDescriptor))
	}
	return types
}()

const manifestType = "shardy.event.v1.ChunkManifest"

// countType adds the description of m and its nested types to types and returns it. It returns nil
// for a type without repeated fields. Recursive types are not supported; a test verifies that there
// are none.
func countType(types map[protoreflect.FullName]*countedMessage, m protoreflect.MessageDescriptor) *countedMessage {
	if c, ok := types[m.FullName()]; ok {
		return c
	}
	c := &countedMessage{fields: map[protowire.Number]*countedField{}}
	for i := range m.Fields().Len() {
		f := m.Fields().Get(i)
		x := &countedField{name: string(f.Name()), index: len(c.fields), limit: 1}
		if f.Message() != nil {
			x.nested = countType(types, f.Message())
		}
		if f.Cardinality() == protoreflect.Repeated {
			x.limit, x.packed = repeatedLimits[f.FullName()], packing(f.Kind())
		} else if x.nested == nil {
			continue
		}
		c.fields[f.Number()] = x
	}
	if len(c.fields) == 0 {
		c = nil
	}
	types[m.FullName()] = c
	return c
}

func packing(k protoreflect.Kind) packedKind {
	switch k {
	case protoreflect.StringKind, protoreflect.BytesKind, protoreflect.MessageKind, protoreflect.GroupKind:
		return unpacked
	case protoreflect.Fixed32Kind, protoreflect.Sfixed32Kind, protoreflect.FloatKind:
		return fixed32
	case protoreflect.Fixed64Kind, protoreflect.Sfixed64Kind, protoreflect.DoubleKind:
		return fixed64
	default:
		return varints
	}
}

// countWire checks an encoded message against repeatedLimits without decoding it. It allocates
// nothing and visits each field once.
func countWire(data []byte, name protoreflect.FullName) error {
	return countedTypes[name].check(data)
}

func (c *countedMessage) check(data []byte) error {
	if c == nil {
		return nil
	}
	var counts [maxCounted]int
	for len(data) > 0 {
		num, typ, n := protowire.ConsumeTag(data)
		if n < 0 {
			return errWire
		}
		size := protowire.ConsumeFieldValue(num, typ, data[n:])
		if size < 0 {
			return errWire
		}
		value := data[n : n+size]
		data = data[n+size:]
		f := c.fields[num]
		if f == nil {
			continue
		}
		if typ == protowire.BytesType {
			value, _ = protowire.ConsumeBytes(value) // ConsumeFieldValue has validated the length.
		}
		counts[f.index] += f.elements(typ, value)
		if counts[f.index] > f.limit {
			return f.tooMany()
		}
		if typ != protowire.BytesType {
			continue
		}
		if err := f.nested.check(value); err != nil {
			return f.prefixPath(counts[f.index]-1, err)
		}
	}
	return nil
}

// elements returns the number of elements in one encoded occurrence of the field.
func (f *countedField) elements(typ protowire.Type, value []byte) int {
	if typ != protowire.BytesType {
		return 1
	}
	switch f.packed {
	case varints:
		n := 0
		for _, b := range value {
			if b < 0x80 {
				n++
			}
		}
		return n
	case fixed32:
		return len(value) / 4
	case fixed64:
		return len(value) / 8
	default:
		return 1
	}
}

func (f *countedField) tooMany() error {
	if f.limit == 1 {
		return invalidField(f.name, "occurs more than once")
	}
	return invalidField(f.name, fmt.Sprintf("must have at most %d entries", f.limit))
}

// prefixPath prepends the field's name and element index to the path of an error in a nested field.
func (f *countedField) prefixPath(i int, err error) error {
	bad, ok := err.(*fieldError)
	if !ok {
		return err
	}
	path := f.name
	if f.limit > 1 {
		path = fmt.Sprintf("%s[%d]", f.name, i)
	}
	return invalidField(strings.Join([]string{path, bad.field}, "."), bad.why)
}
