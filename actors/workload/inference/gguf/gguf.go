// Package gguf reads the files in which llama.cpp keeps language models. It leaves tensors and arrays undecoded until they are needed.
//
// A file is untrusted. The time and memory for reading it are linear in its size.
//
// This package is not offered to other programs, and may change in any release.
package gguf

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math/bits"
	"slices"
)

const (
	magic            = "GGUF"
	defaultAlignment = 32
	maxRank          = 4
	maxEntries       = 1 << 16 // of the metadata, and of the tensors
	maxNameBytes     = 256
	maxElements      = 1 << 40
)

// A File refers to the bytes from which it was parsed.
type File struct {
	Metadata
	Tensors []*Tensor // in the order of the file
}

// A Tensor is row-major. Its first dimension is the length of a row.
type Tensor struct {
	Name string
	Dims []int
	Type Type
	Data []byte // nil if the type is not supported

	offset uint64
}

// Is reports whether data begins like a GGUF file.
func Is(data []byte) bool { return bytes.HasPrefix(data, []byte(magic)) }

// Parse reads the header of a file. It accepts any architecture and any type of tensor.
func Parse(data []byte) (*File, error) {
	if !Is(data) {
		return nil, errors.New("it is not a GGUF file")
	}
	r := &reader{data: data, at: len(magic)}
	switch version := r.uint32(); {
	case r.err != nil:
	case bits.ReverseBytes32(version) == 2 || bits.ReverseBytes32(version) == 3:
		return nil, errors.New("it is a big-endian GGUF file: convert it with gguf-convert-endian")
	case version != 2 && version != 3:
		return nil, fmt.Errorf("it has version %d of GGUF, but only 2 and 3 are supported", version)
	}
	tensors := r.count("tensors", maxEntries)
	f := &File{Metadata: r.metadata(r.count("metadata keys", maxEntries))}
	names := map[string]bool{}
	for i := 0; i < tensors && r.err == nil; i++ {
		t := r.tensor()
		if names[t.Name] {
			r.fail("it has two tensors named %q", t.Name)
		}
		names[t.Name] = true
		f.Tensors = append(f.Tensors, t)
	}
	if r.err != nil {
		return nil, r.err
	}
	if err := f.locateTensors(data, r.at); err != nil {
		return nil, err
	}
	return f, nil
}

// locateTensors sets the data of the tensors. They must not overlap, or a small file could describe a huge model.
func (f *File) locateTensors(data []byte, headerBytes int) error {
	alignment, err := f.Int("general.alignment", defaultAlignment)
	if err != nil {
		return err
	}
	if bits.OnesCount(uint(alignment)) != 1 {
		return fmt.Errorf("general.alignment is %d, which is not a power of two", alignment)
	}
	data = data[min((headerBytes+alignment-1)/alignment*alignment, len(data)):]
	end := uint64(0)
	for _, t := range slices.SortedStableFunc(slices.Values(f.Tensors), func(a, b *Tensor) int { return cmp.Compare(a.offset, b.offset) }) {
		block, ok := blocks[t.Type]
		if !ok {
			continue
		}
		if t.Dims[0]%block.elements != 0 {
			return fmt.Errorf("the rows of the tensor %q have %d elements, but %v needs a multiple of %d", t.Name, t.Dims[0], t.Type, block.elements)
		}
		size := uint64(t.Elements() / block.elements * block.bytes)
		if t.offset > uint64(len(data)) || size > uint64(len(data))-t.offset {
			return fmt.Errorf("it ends before the tensor %q does: download it again", t.Name)
		}
		if t.offset < end {
			return fmt.Errorf("the tensor %q overlaps another", t.Name)
		}
		end = t.offset + size
		t.Data = data[t.offset:end:end]
	}
	return nil
}

// Elements returns the product of the dimensions.
func (t *Tensor) Elements() int {
	n := 1
	for _, d := range t.Dims {
		n *= d
	}
	return n
}

// A reader returns zeros after its first error.
type reader struct {
	data []byte
	at   int
	err  error
}

func (r *reader) fail(format string, args ...any) {
	if r.err == nil {
		r.err = fmt.Errorf(format, args...)
	}
}

func (r *reader) take(n uint64) []byte {
	if n > uint64(len(r.data)-r.at) {
		r.fail("it ends within its header: download it again")
	}
	if r.err != nil {
		return nil
	}
	r.at += int(n)
	return r.data[r.at-int(n) : r.at]
}

// unsigned reads a little-endian number of at most 8 bytes.
func (r *reader) unsigned(size int) uint64 {
	var word [8]byte
	copy(word[:], r.take(uint64(size)))
	return binary.LittleEndian.Uint64(word[:])
}

func (r *reader) uint32() uint32 { return uint32(r.unsigned(4)) }

func (r *reader) text() []byte { return r.take(r.unsigned(8)) }

func (r *reader) name() string {
	name := r.text()
	if len(name) > maxNameBytes {
		r.fail("it has a name of %d bytes, but the limit is %d", len(name), maxNameBytes)
		return ""
	}
	return string(name)
}

func (r *reader) count(what string, limit uint64) int {
	n := r.unsigned(8)
	if n > limit {
		r.fail("it claims to have %d %s, but the limit is %d", n, what, limit)
		return 0
	}
	return int(n)
}

func (r *reader) tensor() *Tensor {
	t := &Tensor{Name: r.name()}
	rank := r.uint32()
	if rank < 1 || rank > maxRank {
		r.fail("the tensor %q has %d dimensions", t.Name, rank)
		return t
	}
	elements := uint64(1)
	for range rank {
		d := r.unsigned(8)
		if d < 1 || d > maxElements/elements {
			r.fail("the tensor %q has a dimension of %d", t.Name, d)
			return t
		}
		elements *= d
		t.Dims = append(t.Dims, int(d))
	}
	t.Type = Type(r.uint32())
	t.offset = r.unsigned(8)
	return t
}
