// Package onnxtest builds small ONNX files for tests, so that each test can spell out the network
// that it uses. It does no validation, so it can also build invalid networks.
package onnxtest

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
)

// Graph describes a network. Its names are arbitrary.
type Graph struct {
	Opset           int64 // defaults to 17
	Inputs, Outputs []Port
	Nodes           []Node
	Weights         map[string]Tensor
	Metadata        map[string]string
	Producer        string // defaults to "onnxtest"
}

// Port is an input or output. Type is an ONNX type number. Each element of Dims is an int, or a
// string for a symbolic size.
type Port struct {
	Name string
	Type int64
	Dims []any
}

// In returns a float32 port.
func In(name string, dims ...any) Port { return Port{name, 1, dims} }

// Node applies an operator. In and Out are space-separated names, in which "-" is an omitted
// optional name.
type Node struct {
	Op, In, Out string
	Attributes  map[string]any // values are int, float32, string, []int, []float32, []string, Tensor or Graph
}

// Tensor is a weight. Its values are Ints if there are any, and Floats otherwise.
type Tensor struct {
	Dims   []int
	Floats []float32
	Ints   []int64
	Type   int64  // ONNX type number of Ints; 0 means int64
	File   string // external data file that holds the values, if any
}

// Floats returns a float32 tensor with the given shape and values.
func Floats(dims []int, v ...float32) Tensor { return Tensor{Dims: dims, Floats: v} }

// Ints returns a one-dimensional int64 tensor.
func Ints(v ...int64) Tensor { return Tensor{Dims: []int{len(v)}, Ints: v} }

type message []byte

func (m *message) bytes(field protowire.Number, b []byte) {
	*m = protowire.AppendBytes(protowire.AppendTag(*m, field, protowire.BytesType), b)
}

func (m *message) text(field protowire.Number, s string) { m.bytes(field, []byte(s)) }

func (m *message) number(field protowire.Number, v int64) {
	*m = protowire.AppendVarint(protowire.AppendTag(*m, field, protowire.VarintType), uint64(v))
}

func (m *message) float(field protowire.Number, v float32) {
	*m = protowire.AppendFixed32(protowire.AppendTag(*m, field, protowire.Fixed32Type), math.Float32bits(v))
}

// Bytes encodes the network as an ONNX file.
func (g Graph) Bytes() []byte {
	var m, opset message
	m.number(1, 8)
	m.text(2, cmp.Or(g.Producer, "onnxtest"))
	m.bytes(7, g.graph())
	if g.Opset == 0 {
		g.Opset = 17
	}
	opset.number(2, g.Opset)
	m.bytes(8, opset)
	for _, k := range slices.Sorted(maps.Keys(g.Metadata)) {
		m.bytes(14, pair(k, g.Metadata[k]))
	}
	return m
}

func pair(k, v string) (m message) {
	m.text(1, k)
	m.text(2, v)
	return m
}

func (g Graph) graph() (m message) {
	for _, n := range g.Nodes {
		m.bytes(1, n.node())
	}
	m.text(2, "network")
	for _, name := range slices.Sorted(maps.Keys(g.Weights)) {
		m.bytes(5, g.Weights[name].tensor(name))
	}
	for _, p := range g.Inputs {
		m.bytes(11, p.port())
	}
	for _, p := range g.Outputs {
		m.bytes(12, p.port())
	}
	return m
}

func (p Port) port() (m message) {
	var kind, tensor, shape message
	for _, d := range p.Dims {
		var dim message
		switch d := d.(type) {
		case int:
			dim.number(1, int64(d))
		case string:
			dim.text(2, d)
		}
		shape.bytes(1, dim)
	}
	tensor.number(1, p.Type)
	tensor.bytes(2, shape)
	kind.bytes(1, tensor)
	m.text(1, p.Name)
	m.bytes(2, kind)
	return m
}

func (n Node) node() (m message) {
	for i, names := range []string{n.In, n.Out} {
		for name := range strings.FieldsSeq(names) {
			m.text(protowire.Number(i+1), strings.TrimPrefix(name, "-"))
		}
	}
	first, _, _ := strings.Cut(n.Out, " ")
	m.text(3, "the "+first)
	m.text(4, n.Op)
	for _, name := range slices.Sorted(maps.Keys(n.Attributes)) {
		m.bytes(5, attribute(name, n.Attributes[name]))
	}
	return m
}

func attribute(name string, v any) (m message) {
	m.text(1, name)
	kind := int64(0)
	switch v := v.(type) {
	case float32:
		m.float(2, v)
		kind = 1
	case int:
		m.number(3, int64(v))
		kind = 2
	case string:
		m.text(4, v)
		kind = 3
	case Tensor:
		m.bytes(5, v.tensor(""))
		kind = 4
	case Graph:
		m.bytes(6, v.graph())
		kind = 5
	case []float32:
		for _, f := range v {
			m.float(7, f)
		}
		kind = 6
	case []int:
		for _, n := range v {
			m.number(8, int64(n))
		}
		kind = 7
	case []string:
		for _, s := range v {
			m.text(9, s)
		}
		kind = 8
	default:
		panic(fmt.Sprintf("onnxtest: unsupported attribute type %T", v))
	}
	m.number(20, kind)
	return m
}

func (t Tensor) tensor(name string) (m message) {
	for _, d := range t.Dims {
		m.number(1, int64(d))
	}
	kind, raw := int64(1), []byte{}
	for _, f := range t.Floats {
		raw = binary.LittleEndian.AppendUint32(raw, math.Float32bits(f))
	}
	for _, n := range t.Ints {
		kind, raw = 7, binary.LittleEndian.AppendUint64(raw, uint64(n))
	}
	if t.Type != 0 {
		kind, raw = t.Type, nil
		for _, n := range t.Ints {
			raw = append(raw, byte(n)) // one byte, unless the type is int32
			if t.Type == 6 {
				raw = binary.LittleEndian.AppendUint32(raw[:len(raw)-1], uint32(n))
			}
		}
	}
	m.number(2, kind)
	m.text(8, name)
	if t.File != "" {
		m.bytes(13, pair("location", t.File))
		m.number(14, 1)
	} else {
		m.bytes(9, raw)
	}
	return m
}
