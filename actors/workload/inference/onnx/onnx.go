// Package onnx parses ONNX model files into plain Go values. Any input yields either a model or an
// error that names the problem. A model takes little more memory than its file, because weights are
// not decoded until they are requested.
//
// The package reads only the parts that inference needs. Training information and sparse weights
// are rejected with a specific error instead of being skipped. Functions are inlined and nodes are
// sorted. Operators are not validated here; package plan does that.
package onnx

import (
	"fmt"
	"math"
	"strings"
)

// Limits on a file. Real networks are far below them.
const (
	MaxBytes = 2<<30 - 1 // the largest possible protobuf message
	maxNodes = 100_000
	maxAxes  = 16
	maxDepth = 8 // nesting depth of subgraphs
	maxItems = 1 << 20
	// maxElements limits the integers and strings in all lists. A tree ensemble has about ten for
	// each node of a tree.
	maxElements = 1 << 26
)

// Error describes why a file was rejected.
type Error struct{ Detail string }

func (e *Error) Error() string { return e.Detail }

func fail(format string, args ...any) { panic(&Error{fmt.Sprintf(format, args...)}) }

// Model is the content of an ONNX file.
type Model struct {
	Producer string
	Opset    int64            // version of the standard operator set; 0 if the file does not import it
	Opsets   map[string]int64 // version of each imported domain; the standard one is ""
	Graph    *Graph
	Metadata map[string]string
}

// Graph is a neural network. [Read] returns its nodes in topological order.
type Graph struct {
	Name            string
	Nodes           []*Node
	Weights         map[string]*Tensor // the initializers, by name
	Inputs, Outputs []Value            // a weight with the same name as an input is that input's default
}

// Value describes an input or output of a graph.
type Value struct {
	Name string
	Type Type
	Dims []Dim
	Any  bool // the file does not specify the rank
	// Map marks a sequence of maps, as ZipMap produces. Type is then the type of the maps' values,
	// and Any is set.
	Map bool
}

// Dim is the size of an axis, which is either a number or a symbolic name.
type Dim struct {
	Size int64 // 0 if the size is not fixed
	Name string
}

func (d Dim) String() string {
	switch {
	case d.Size > 0:
		return fmt.Sprint(d.Size)
	case d.Name != "":
		return d.Name
	}
	return "?"
}

// Node is one application of an operator.
type Node struct {
	Name, Op, Domain string
	Inputs, Outputs  []string // an empty name is an omitted optional input or output
	Attributes       map[string]*Attribute

	overload string // selects one of several functions with the same name
}

// Operator returns the name of the node's operator, preceded by its domain and a colon unless it is
// a standard one.
func (n *Node) Operator() string {
	if n.Domain != "" {
		return n.Domain + ":" + n.Op
	}
	return n.Op
}

// Describe returns a description of the node for error messages.
func (n *Node) Describe() string {
	op := n.Operator()
	switch {
	case n.Name != "":
		return fmt.Sprintf("node %q (%s)", n.Name, op)
	case len(n.Outputs) > 0:
		return fmt.Sprintf("the node that produces %q (%s)", n.Outputs[0], op)
	}
	return fmt.Sprintf("an unnamed node (%s)", op)
}

// Kind is the type of an attribute's value, numbered as in the ONNX format.
type Kind int64

// The attribute kinds that the supported operators use.
const (
	Float  Kind = 1
	Int    Kind = 2
	Text   Kind = 3
	Weight Kind = 4
	Body   Kind = 5
	Floats Kind = 6
	Ints   Kind = 7
	Texts  Kind = 8
)

// Attribute is a parameter of a node. Kind selects the field that holds its value.
type Attribute struct {
	Kind   Kind
	Float  float32
	Int    int64
	Text   string
	Tensor *Tensor
	Graph  *Graph
	Floats []float32
	Ints   []int64
	Texts  []string

	reference string // in a function, the attribute of the call that supplies the value
}

// Type is the element type of a tensor, numbered as in the ONNX format.
type Type int64

// The element types that this package recognises.
const (
	Float32 Type = 1
	Uint8   Type = 2
	Int8    Type = 3
	Uint16  Type = 4
	Int16   Type = 5
	Int32   Type = 6
	Int64   Type = 7
	String  Type = 8
	Bool    Type = 9
	Float16 Type = 10
	Float64 Type = 11
	Uint32  Type = 12
	Uint64  Type = 13
)

var typeNames = strings.Fields("undefined float32 uint8 int8 uint16 int16 int32 int64 string bool float16 float64 uint32 uint64 " +
	"complex64 complex128 bfloat16 float8e4m3fn float8e4m3fnuz float8e5m2 float8e5m2fnuz uint4 int4 float4e2m1")

func (t Type) String() string {
	if t >= 0 && int(t) < len(typeNames) {
		return typeNames[t]
	}
	return fmt.Sprintf("type %d", int64(t))
}

// Whole reports whether t is an integer or boolean type, that is, not Float16, Float32 or Float64.
func (t Type) Whole() bool { return t != Float32 && t != Float64 && t != Float16 }

// Parameters returns the number of trained values in the weights and Constant nodes of g and its
// subgraphs. Tensors of type int64, bool and string are not counted, because they hold shapes and
// indices.
func (g *Graph) Parameters() (n int64) {
	for _, t := range g.Tensors() {
		n += t.trainedCount()
	}
	return n
}

func (t *Tensor) trainedCount() int64 {
	if t.Type == Int64 || t.Type == Bool || t.Type == String {
		return 0
	}
	return t.Count()
}

// product returns the product of dims. It returns false if a size is negative or the product is too
// large for a tensor.
func product(dims []int64) (n int64, ok bool) {
	n = 1
	for _, d := range dims {
		if d < 0 || d > 0 && n > math.MaxInt32*8/d {
			return 0, false
		}
		n *= d
	}
	return n, true
}
