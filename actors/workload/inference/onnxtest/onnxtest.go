// Package onnxtest builds small ONNX files for tests, so that each test can spell out the network
// that it uses. It does no validation, so it can also build invalid networks.
//
// This package is not offered to other programs, and may change in any release.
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

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
)

// Graph describes a network. Its names are arbitrary.
type Graph struct {
	Opset           int64 // defaults to 17
	Inputs, Outputs []Port
	Nodes           []Node
	Weights         map[string]Tensor
	Metadata        map[string]string
	Producer        string // defaults to "onnxtest"
	// Opsets lists all imported domains with their versions. If it is nil, the file imports the
	// standard domain at Opset, and every other domain that its nodes use.
	Opsets    map[string]int64
	Functions []Function
}

// Function defines an operator. Op, In and Out are as in [Node].
type Function struct {
	Op, In, Out string
	Defaults    map[string]any // default values of attributes
	Nodes       []Node
}

// Reference is the value of an attribute in a [Function] that names an attribute of the call.
type Reference string

// Port is an input or output. Type is an ONNX type number. Each element of Dims is an int, or a
// string for a symbolic size.
type Port struct {
	Name string
	Type int64
	Dims []any
	Key  onnx.Type // if set, the port is a sequence of maps from this type to Type
}

// In returns a float32 port.
func In(name string, dims ...any) Port { return Typed(name, onnx.Float32, dims...) }

// Typed returns a port with the given element type.
func Typed(name string, t onnx.Type, dims ...any) Port {
	return Port{Name: name, Type: int64(t), Dims: dims}
}

// Maps returns a port that is a sequence of maps with float32 values, as ZipMap produces.
func Maps(name string, key onnx.Type) Port {
	return Port{Name: name, Type: int64(onnx.Float32), Key: key}
}

// Node applies an operator. In and Out are space-separated names, in which "-" is an omitted
// optional name. Op may begin with a domain, as in "ai.onnx.ml:Scaler".
type Node struct {
	Op, In, Out string
	Attributes  map[string]any // values are int, float32, string, []int, []int64, []float32, []string, Tensor, Graph or Reference
}

// Tensor is a weight. At most one of its lists of values is set.
type Tensor struct {
	Dims     []int
	Floats   []float32
	Ints     []int64
	Float64s []float64
	Strings  []string
	Type     int64  // ONNX type number of Ints; 0 means int64
	File     string // external data file that holds the values, if any
}

// Floats returns a float32 tensor with the given shape and values.
func Floats(dims []int, v ...float32) Tensor { return Tensor{Dims: dims, Floats: v} }

// Float64s returns a float64 tensor with the given shape and values.
func Float64s(dims []int, v ...float64) Tensor { return Tensor{Dims: dims, Float64s: v} }

// Strings returns a string tensor with the given shape and values.
func Strings(dims []int, v ...string) Tensor { return Tensor{Dims: dims, Strings: v} }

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
	var m message
	m.number(1, 8)
	m.text(2, cmp.Or(g.Producer, "onnxtest"))
	m.bytes(7, g.graph())
	opsets := g.opsets()
	for _, domain := range slices.Sorted(maps.Keys(opsets)) {
		m.bytes(8, opset(domain, opsets[domain]))
	}
	for _, f := range g.Functions {
		m.bytes(25, f.function(opsets))
	}
	for _, k := range slices.Sorted(maps.Keys(g.Metadata)) {
		m.bytes(14, pair(k, g.Metadata[k]))
	}
	return m
}

func (g Graph) opsets() map[string]int64 {
	if g.Opsets != nil {
		return g.Opsets
	}
	all := map[string]int64{"": cmp.Or(g.Opset, 17)}
	for _, n := range g.Nodes {
		switch domain, _ := splitOperator(n.Op); domain {
		case "":
		case "ai.onnx.ml":
			all[domain] = 3
		default:
			all[domain] = 1
		}
	}
	return all
}

func opset(domain string, version int64) (m message) {
	if domain != "" {
		m.text(1, domain)
	}
	m.number(2, version)
	return m
}

func splitOperator(op string) (domain, name string) {
	if domain, name, ok := strings.Cut(op, ":"); ok {
		return domain, name
	}
	return "", op
}

// names appends space-separated names, in which "-" is an omitted one.
func (m *message) names(field protowire.Number, names string) {
	for name := range strings.FieldsSeq(names) {
		m.text(field, strings.TrimPrefix(name, "-"))
	}
}

func (f Function) function(opsets map[string]int64) (m message) {
	domain, name := splitOperator(f.Op)
	m.text(1, name)
	m.names(4, f.In)
	m.names(5, f.Out)
	for _, n := range f.Nodes {
		m.bytes(7, n.node())
	}
	for _, domain := range slices.Sorted(maps.Keys(opsets)) {
		m.bytes(9, opset(domain, opsets[domain]))
	}
	m.text(10, domain)
	for _, name := range slices.Sorted(maps.Keys(f.Defaults)) {
		m.bytes(11, attribute(name, f.Defaults[name]))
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
	if p.Key != 0 {
		var entry, element, sequence message
		entry.number(1, int64(p.Key))
		entry.bytes(2, kind)
		element.bytes(5, entry)
		sequence.bytes(1, element)
		kind = nil
		kind.bytes(4, sequence)
	}
	m.text(1, p.Name)
	m.bytes(2, kind)
	return m
}

func (n Node) node() (m message) {
	m.names(1, n.In)
	m.names(2, n.Out)
	first, _, _ := strings.Cut(n.Out, " ")
	m.text(3, "the "+first)
	domain, op := splitOperator(n.Op)
	m.text(4, op)
	if domain != "" {
		m.text(7, domain)
	}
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
	case []int64:
		for _, n := range v {
			m.number(8, n)
		}
		kind = 7
	case Reference:
		m.text(21, string(v))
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
	for _, f := range t.Float64s {
		kind, raw = 11, binary.LittleEndian.AppendUint64(raw, math.Float64bits(f))
	}
	for _, s := range t.Strings {
		kind = 8
		m.text(6, s)
	}
	if t.Type != 0 {
		kind, raw = t.Type, nil
		for _, n := range t.Ints {
			raw = append(raw, binary.LittleEndian.AppendUint64(nil, uint64(n))[:width(onnx.Type(kind))]...)
		}
	}
	m.number(2, kind)
	m.text(8, name)
	if t.File != "" {
		m.bytes(13, pair("location", t.File))
		m.number(14, 1)
	} else if kind != 8 {
		m.bytes(9, raw)
	}
	return m
}

// width returns the bytes per element of a type that is given in Tensor.Ints. For float16, those
// are the bits of the values.
func width(t onnx.Type) int {
	switch t {
	case onnx.Int16, onnx.Uint16, onnx.Float16:
		return 2
	case onnx.Int32, onnx.Uint32:
		return 4
	case onnx.Int64, onnx.Uint64:
		return 8
	}
	return 1
}
