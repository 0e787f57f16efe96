package dataset

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
)

// integerRange returns the smallest and the largest value of an integer or boolean type. Both are 0
// for any other type.
func integerRange(t onnx.Type) (low int64, high uint64) {
	switch t {
	case onnx.Bool:
		return 0, 1
	case onnx.Int8:
		return math.MinInt8, math.MaxInt8
	case onnx.Uint8:
		return 0, math.MaxUint8
	case onnx.Int16:
		return math.MinInt16, math.MaxInt16
	case onnx.Uint16:
		return 0, math.MaxUint16
	case onnx.Int32:
		return math.MinInt32, math.MaxInt32
	case onnx.Uint32:
		return 0, math.MaxUint32
	case onnx.Int64:
		return math.MinInt64, math.MaxInt64
	case onnx.Uint64:
		return 0, math.MaxUint64
	}
	return 0, 0
}

// isInteger reports whether t is an integer or boolean type.
func isInteger(t onnx.Type) bool {
	_, high := integerRange(t)
	return high > 0
}

// An encoder appends values to a sample in the encoding of one input. It rounds a number to the
// precision of a floating-point input, and refuses any value that the input's type cannot hold. Its
// errors complete a sentence whose subject is the value.
type encoder struct {
	port    plan.Port
	low     int64 // the result of integerRange
	high    uint64
	indices map[string]int64 // of port.Strings
}

func newEncoder(p plan.Port) *encoder {
	e := &encoder{port: p, indices: map[string]int64{}}
	e.low, e.high = integerRange(p.Type)
	for i, s := range p.Strings {
		e.indices[s] = int64(i)
	}
	return e
}

func (e *encoder) refuse(problem string) error {
	return fmt.Errorf("%s for input %q, which has type %s", problem, e.port.Name, e.port.Type)
}

func (e *encoder) notInteger() error {
	return fmt.Errorf("is not an integer, but input %q has type %s", e.port.Name, e.port.Type)
}

func (e *encoder) outOfRange() error {
	if e.high == 0 {
		return e.refuse("is too large")
	}
	return fmt.Errorf("%w (%d to %d)", e.refuse("is out of range"), e.low, e.high)
}

func (e *encoder) appendFloat(to []byte, x float64) ([]byte, error) {
	if e.high > 0 {
		switch {
		case x != math.Trunc(x):
			return to, e.notInteger()
		case x < -(1<<63) || x >= 1<<64:
			return to, e.outOfRange()
		case x < 0:
			return e.appendInt(to, int64(x))
		}
		return e.appendUint(to, uint64(x))
	}
	if e.port.Encoding == plan.Float64 {
		return binary.LittleEndian.AppendUint64(to, math.Float64bits(x)), nil
	}
	rounded := float32(x)
	if e.port.Type == onnx.Float16 {
		rounded = float32(onnx.RoundToFloat16(x))
	}
	if math.IsInf(float64(rounded), 0) && !math.IsInf(x, 0) {
		return to, e.outOfRange()
	}
	return binary.LittleEndian.AppendUint32(to, math.Float32bits(rounded)), nil
}

func (e *encoder) appendInt(to []byte, n int64) ([]byte, error) {
	switch {
	case e.high == 0:
		return e.appendFloat(to, float64(n))
	case n < e.low || n > 0 && uint64(n) > e.high:
		return to, e.outOfRange()
	case e.port.Encoding == plan.Float32:
		return binary.LittleEndian.AppendUint32(to, math.Float32bits(float32(n))), nil
	}
	return binary.LittleEndian.AppendUint64(to, uint64(n)), nil
}

func (e *encoder) appendUint(to []byte, n uint64) ([]byte, error) {
	switch {
	case n <= math.MaxInt64:
		return e.appendInt(to, int64(n))
	case e.high == 0:
		return e.appendFloat(to, float64(n))
	case n > e.high:
		return to, e.outOfRange()
	}
	return binary.LittleEndian.AppendUint64(to, n), nil
}

// appendString appends an element of an input of strings.
func (e *encoder) appendString(to []byte, s string) []byte {
	n, ok := e.indices[s]
	if !ok {
		n = plan.UnknownString
	}
	return binary.LittleEndian.AppendUint64(to, uint64(n))
}
