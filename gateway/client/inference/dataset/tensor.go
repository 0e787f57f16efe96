package dataset

import (
	"encoding/binary"
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
)

// A Tensor is one output of a network for one sample.
type Tensor struct {
	Port plan.Port
	Dims []int  // equal to Port.Dims unless the port is variable
	Data []byte // the elements in row-major order, in the port's encoding
}

// Len returns the number of elements.
func (t *Tensor) Len() int { return len(t.Data) / t.Port.Encoding.Bytes() }

// Float returns element i. It rounds an integer above 2^53.
func (t *Tensor) Float(i int) float64 {
	switch {
	case t.Port.Encoding == plan.Float32:
		return float64(math.Float32frombits(binary.LittleEndian.Uint32(t.Data[4*i:])))
	case t.Port.Encoding == plan.Float64:
		return math.Float64frombits(binary.LittleEndian.Uint64(t.Data[8*i:]))
	case t.Port.Type == onnx.Uint64:
		return float64(uint64(t.Int(i)))
	}
	return float64(t.Int(i))
}

// Int returns element i of a tensor of integers or booleans, or the index of a string in
// Port.Strings. It returns a uint64 as the int64 with the same bits.
func (t *Tensor) Int(i int) int64 {
	if t.Port.Encoding == plan.Int64 {
		return int64(binary.LittleEndian.Uint64(t.Data[8*i:]))
	}
	return int64(t.Float(i))
}

// Floats returns all elements, rounded to float32.
func (t *Tensor) Floats() []float32 {
	numbers := make([]float32, t.Len())
	for i := range numbers {
		numbers[i] = float32(t.Float(i))
	}
	return numbers
}

// Text returns element i as text: a string as it is, an integer with all its digits, a boolean as 0
// or 1, and any other number with the fewest digits that identify it.
func (t *Tensor) Text(i int) string {
	switch {
	case t.Port.Type == onnx.String:
		return t.Port.Strings[t.Int(i)]
	case t.Port.Type == onnx.Uint64:
		return strconv.FormatUint(uint64(t.Int(i)), 10)
	case isInteger(t.Port.Type):
		return strconv.FormatInt(t.Int(i), 10)
	}
	return strconv.FormatFloat(t.Float(i), 'g', -1, 8*t.Port.Encoding.Bytes())
}

// FormatDims formats a shape for messages, for example as "1x3x224x224".
func FormatDims(dims []int) string {
	if len(dims) == 0 {
		return "scalar"
	}
	return strings.ReplaceAll(strings.Trim(fmt.Sprint(dims), "[]"), " ", "x")
}

func formatPorts(ports []plan.Port) string {
	var all []string
	for _, p := range ports {
		shape := FormatDims(p.Dims)
		if p.Variable {
			shape = "variable"
		}
		all = append(all, p.Name+" ["+shape+"]")
	}
	return strings.Join(all, ", ")
}
