package gguf

import (
	"fmt"
	"maps"
	"math"
	"slices"
)

// A kind is the type of a value in the metadata.
type kind uint32

const (
	uint8Kind kind = iota
	int8Kind
	uint16Kind
	int16Kind
	uint32Kind
	int32Kind
	float32Kind
	boolKind
	stringKind
	arrayKind
	uint64Kind
	int64Kind
	float64Kind
)

// widths has the size in bytes of each kind that has a fixed one.
var widths = map[kind]int{
	uint8Kind: 1, int8Kind: 1, uint16Kind: 2, int16Kind: 2, uint32Kind: 4, int32Kind: 4, float32Kind: 4, boolKind: 1,
	uint64Kind: 8, int64Kind: 8, float64Kind: 8,
}

// maxArray limits the elements of an array. The largest vocabularies have half as many merges.
const maxArray = 1 << 21

// Metadata has the settings and the tokenizer of a model. Its methods return the fallback, or no elements, for a missing key.
// A value of another type is an error.
type Metadata struct{ values map[string]value }

type value struct {
	kind    kind // of the elements, if it is an array
	isArray bool
	count   int
	data    []byte
}

func (r *reader) metadata(count int) Metadata {
	m := Metadata{values: map[string]value{}}
	for i := 0; i < count && r.err == nil; i++ {
		key := r.name()
		if m.Has(key) {
			r.fail("it has the key %q twice", key)
		}
		m.values[key] = r.value(key)
	}
	return m
}

func (r *reader) value(key string) value {
	v := value{kind: kind(r.uint32()), count: 1}
	if v.kind == arrayKind {
		v.isArray = true
		v.kind = kind(r.uint32())
		v.count = r.count(fmt.Sprintf("elements in %q", key), maxArray)
	}
	start := r.at
	switch width := widths[v.kind]; {
	case width > 0:
		r.take(uint64(v.count * width))
	case v.kind == stringKind:
		for i := 0; i < v.count && r.err == nil; i++ {
			r.text()
		}
	default:
		r.fail("the key %q has the unsupported type %d", key, v.kind)
	}
	v.data = r.data[start:r.at]
	return v
}

// Has reports whether a key exists.
func (m Metadata) Has(key string) bool {
	_, ok := m.values[key]
	return ok
}

// Keys returns all keys in ascending order.
func (m Metadata) Keys() []string { return slices.Sorted(maps.Keys(m.values)) }

// Int returns a number from 0 to 2^31-1.
func (m Metadata) Int(key string, fallback int) (int, error) {
	n, err := scalar(m, key, int64(fallback), "a whole number", readInteger)
	if m.Has(key) && (n < 0 || n > math.MaxInt32) {
		return 0, fmt.Errorf("the key %q has the value %d, which is out of range", key, n)
	}
	return int(n), err
}

// Float returns a floating-point number.
func (m Metadata) Float(key string, fallback float32) (float32, error) {
	return scalar(m, key, fallback, "a floating-point number", readFloat)
}

// Bool returns a Boolean value.
func (m Metadata) Bool(key string, fallback bool) (bool, error) {
	return scalar(m, key, fallback, "true or false", func(r *reader, k kind) (bool, bool) { return r.unsigned(1) != 0, k == boolKind })
}

// String returns a string, which need not be UTF-8.
func (m Metadata) String(key, fallback string) (string, error) {
	return scalar(m, key, fallback, "a string", readString)
}

// Ints returns an array of whole numbers.
func (m Metadata) Ints(key string) ([]int64, error) {
	return elements(m, key, true, "a list of whole numbers", readInteger)
}

// Floats returns an array of floating-point numbers.
func (m Metadata) Floats(key string) ([]float32, error) {
	return elements(m, key, true, "a list of floating-point numbers", readFloat)
}

// Strings returns an array of strings.
func (m Metadata) Strings(key string) ([]string, error) {
	return elements(m, key, true, "a list of strings", readString)
}

func scalar[T any](m Metadata, key string, fallback T, want string, read func(*reader, kind) (T, bool)) (T, error) {
	list, err := elements(m, key, false, want, read)
	if len(list) == 0 {
		return fallback, err
	}
	return list[0], nil
}

func elements[T any](m Metadata, key string, isArray bool, want string, read func(*reader, kind) (T, bool)) ([]T, error) {
	v, exists := m.values[key]
	if !exists {
		return nil, nil
	}
	r := &reader{data: v.data}
	list := make([]T, v.count)
	ok := v.isArray == isArray
	for i := 0; ok && i < len(list); i++ {
		list[i], ok = read(r, v.kind)
	}
	if !ok {
		return nil, fmt.Errorf("the key %q must have %s", key, want)
	}
	return list, nil
}

func readInteger(r *reader, k kind) (int64, bool) {
	unused := 64 - 8*widths[k]
	switch k {
	case uint8Kind, uint16Kind, uint32Kind, uint64Kind:
		return int64(min(r.unsigned(widths[k]), math.MaxInt64)), true
	case int8Kind, int16Kind, int32Kind, int64Kind:
		return int64(r.unsigned(widths[k])<<unused) >> unused, true
	}
	return 0, false
}

func readFloat(r *reader, k kind) (float32, bool) {
	if k == float64Kind {
		return float32(math.Float64frombits(r.unsigned(8))), true
	}
	return math.Float32frombits(r.uint32()), k == float32Kind
}

func readString(r *reader, k kind) (string, bool) { return string(r.text()), k == stringKind }
