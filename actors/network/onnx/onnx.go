// Package onnx reads files of the ONNX format into plain values. It promises that any bytes give a model or an error that
// names what is wrong, and that a model takes little more memory than its file: weights stay where they are until they are
// asked for.
//
// Limits: it reads what a trained network needs. Training information, functions and sparse weights are refused by name, not
// skipped; whether the operators make sense is the planner's concern.
package onnx

import (
	"fmt"
	"math"
	"strings"
)

// Bounds of a file. Real networks stay far below.
const (
	MaxBytes = 2<<30 - 1 // protobuf has no larger messages
	maxNodes = 100_000
	maxAxes  = 16
	maxDepth = 8 // graphs inside each other
	maxItems = 1 << 20
)

// Error says why a file is refused.
type Error struct{ Detail string }

func (e *Error) Error() string { return e.Detail }

func fail(format string, args ...any) { panic(&Error{fmt.Sprintf(format, args...)}) }

// Model is a whole file.
type Model struct {
	Producer string
	Opset    int64 // version of the standard operators
	Graph    *Graph
	Metadata map[string]string
}

// Graph is a network: nodes in an order in which they can be computed.
type Graph struct {
	Name            string
	Nodes           []*Node
	Weights         map[string]*Tensor // initializers
	Inputs, Outputs []Value            // an input may have a weight of the same name, as its default
}

// Value is an input or output.
type Value struct {
	Name string
	Type Type
	Dims []Dim
	Any  bool // the file does not say how many axes there are
}

// Dim is the size of an axis: a number, or a name for what the file leaves open.
type Dim struct {
	Size int64 // 0: open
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

// Node is one operator at work.
type Node struct {
	Name, Op, Domain string
	Inputs, Outputs  []string // an empty name: left out
	Attributes       map[string]*Attribute
}

// Describe names the node for people.
func (n *Node) Describe() string {
	op := n.Op
	if n.Domain != "" {
		op = n.Domain + ":" + op
	}
	switch {
	case n.Name != "":
		return fmt.Sprintf("node %q (%s)", n.Name, op)
	case len(n.Outputs) > 0:
		return fmt.Sprintf("the node that makes %q (%s)", n.Outputs[0], op)
	}
	return fmt.Sprintf("a node without name (%s)", op)
}

// Kind is what an attribute holds, numbered as in the format.
type Kind int64

// The kinds of attributes that operators here may have.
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

// Attribute is a setting of a node; which field counts is said by Kind.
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
}

// Type is the type of a tensor's elements, numbered as in the format.
type Type int64

// The types that can be read.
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

// Whole tells whether values of the type are whole numbers or truth values.
func (t Type) Whole() bool { return t != Float32 && t != Float64 && t != Float16 }

// Parameters counts the numbers that were trained: weights of all graphs and of Constant nodes, without shapes and indices.
func (g *Graph) Parameters() (n int64) {
	for _, w := range g.Weights {
		n += w.trainedCount()
	}
	for _, node := range g.Nodes {
		for _, a := range node.Attributes {
			if a.Tensor != nil {
				n += a.Tensor.trainedCount()
			}
			if a.Graph != nil {
				n += a.Graph.Parameters()
			}
		}
	}
	return n
}

func (t *Tensor) trainedCount() int64 {
	if t.Type == Int64 || t.Type == Bool || t.Type == String {
		return 0
	}
	return t.Count()
}

// product multiplies sizes; ok is false when one is negative or the result could not be a length.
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
