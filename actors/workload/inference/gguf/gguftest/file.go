// Package gguftest writes GGUF files and models with random weights, for tests and benchmarks.
//
// This package is not offered to other programs, and may change in any release.
package gguftest

import (
	"encoding/binary"
	"fmt"
	"maps"
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/inference/gguf"
)

// A File is the content of a GGUF file. A value of the metadata is a uint32, int32, float32, bool or string, or a slice of int32,
// float32 or string.
type File struct {
	Metadata map[string]any
	Tensors  []Tensor
}

// A Tensor is as in package gguf.
type Tensor = gguf.Tensor

const alignment = 32

// Bytes encodes the file.
func (f *File) Bytes() []byte {
	b := appendFixed([]byte("GGUF"), uint32(3), uint64(len(f.Tensors)), uint64(len(f.Metadata)))
	for _, key := range slices.Sorted(maps.Keys(f.Metadata)) {
		b = appendValue(appendString(b, key), f.Metadata[key])
	}
	offset := 0
	for _, t := range f.Tensors {
		b = appendFixed(appendString(b, t.Name), uint32(len(t.Dims)))
		for _, d := range t.Dims {
			b = appendFixed(b, uint64(d))
		}
		b = appendFixed(b, t.Type, uint64(offset))
		offset += len(t.Data) + padding(len(t.Data))
	}
	b = slices.Grow(b, alignment+offset)
	b = append(b, make([]byte, padding(len(b)))...)
	for _, t := range f.Tensors {
		b = append(append(b, t.Data...), make([]byte, padding(len(t.Data)))...)
	}
	return b
}

// Tensor returns the tensor of that name, or nil.
func (f *File) Tensor(name string) *Tensor {
	if i := slices.IndexFunc(f.Tensors, func(t Tensor) bool { return t.Name == name }); i >= 0 {
		return &f.Tensors[i]
	}
	return nil
}

func padding(n int) int { return -n & (alignment - 1) }

func appendFixed(b []byte, values ...any) []byte {
	for _, v := range values {
		b, _ = binary.Append(b, binary.LittleEndian, v) // It fails only for a type without a fixed size.
	}
	return b
}

func appendString(b []byte, s string) []byte {
	return append(binary.LittleEndian.AppendUint64(b, uint64(len(s))), s...)
}

// These are the types of values in the metadata.
const (
	uint32Kind uint32 = iota + 4
	int32Kind
	float32Kind
	boolKind
	stringKind
	arrayKind
)

func appendValue(b []byte, value any) []byte {
	switch v := value.(type) {
	case uint32:
		return appendFixed(b, uint32Kind, v)
	case int32:
		return appendFixed(b, int32Kind, v)
	case float32:
		return appendFixed(b, float32Kind, v)
	case bool:
		return appendFixed(b, boolKind, v)
	case string:
		return appendString(appendFixed(b, stringKind), v)
	case []int32:
		return appendFixed(b, arrayKind, int32Kind, uint64(len(v)), v)
	case []float32:
		return appendFixed(b, arrayKind, float32Kind, uint64(len(v)), v)
	case []string:
		b = appendFixed(b, arrayKind, stringKind, uint64(len(v)))
		for _, s := range v {
			b = appendString(b, s)
		}
		return b
	}
	panic(fmt.Sprintf("gguftest: a value of the type %T", value))
}
