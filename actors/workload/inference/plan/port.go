package plan

import "github.com/shardy-network/orchestrator/actors/workload/inference/onnx"

// Port describes an input or output of a plan. A sample is the concatenation of the data of all
// inputs, and a result that of all outputs, each in row-major order.
type Port struct {
	Name   string
	Type   onnx.Type
	Dims   []int // nil if Variable is set
	Pixels bool  // the elements are transferred as bytes, regardless of Encoding

	Encoding Encoding
	// Variable marks an output whose shape depends on the sample. Its elements are preceded by its
	// rank and then by the size of each axis, all as little-endian uint32.
	Variable bool
	// MaxBytes estimates the largest size of a variable output in one result.
	MaxBytes int
	// Strings lists the strings that the network contains, if Type is onnx.String. An element is
	// transferred as its index in this list, and any other input string as UnknownString.
	Strings []string
	// Keys is set for an output that the network declares as maps. It has the key of each element
	// along the last axis.
	Keys []string
}

// UnknownString is the encoding of an input string that is not in [Port.Strings].
const UnknownString = -1

// Encoding is the little-endian form in which elements are stored and transferred.
type Encoding int

// The encodings of elements.
const (
	Float32 Encoding = iota
	Int64            // a uint64 is stored as the int64 with the same bits
	Float64
)

// EncodingOf returns the encoding that holds every value of a type exactly. Float32 does so for
// float16, booleans and integers of up to 16 bits.
func EncodingOf(t onnx.Type) Encoding {
	switch t {
	case onnx.Int32, onnx.Uint32, onnx.Int64, onnx.Uint64, onnx.String:
		return Int64
	case onnx.Float64:
		return Float64
	}
	return Float32
}

// Bytes returns the size of one element.
func (e Encoding) Bytes() int {
	if e == Float32 {
		return 4
	}
	return 8
}

func (e Encoding) words() int { return e.Bytes() / 4 }

// Bytes returns the size of the port's data in one sample. For a variable output, it returns
// MaxBytes.
func (p Port) Bytes() int {
	switch {
	case p.Variable:
		return p.MaxBytes
	case p.Pixels:
		return p.Count()
	}
	return p.Encoding.Bytes() * p.Count()
}

// Count returns the number of elements of the port in one sample. It is not meaningful for a
// variable output.
func (p Port) Count() int { return size(p.Dims) }

// Pixels specifies that the network's only input is an image that is sent as bytes, which takes a
// quarter of the bandwidth of float32. The plan multiplies each colour channel by its element of By
// and then adds its element of Shift.
type Pixels struct {
	Axis      int // axis of the colour channels
	By, Shift []float32
}
