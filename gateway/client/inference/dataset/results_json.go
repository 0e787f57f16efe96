package dataset

import (
	"encoding/json"
	"io"
	"math"
	"strconv"
	"strings"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
)

// jsonSink writes one JSON document per sample and line.
type jsonSink struct {
	out     *json.Encoder
	layout  layout
	samples *Samples
}

func newJSONSink(w io.Writer, l layout, s *Samples) *jsonSink {
	return &jsonSink{json.NewEncoder(w), l, s}
}

func (j *jsonSink) write(i int, outputs []Tensor) error {
	fields, err := j.layout.fields(i, outputs)
	if err != nil {
		return err
	}
	if fields["sample"], err = j.samples.unicodeName(i); err != nil {
		return err
	}
	return j.out.Encode(fields)
}

func (*jsonSink) finish() error { return nil }

// jsonNumber returns x, or nil if x is NaN or infinite, which JSON cannot represent.
func jsonNumber(x float32) any {
	if f := float64(x); math.IsNaN(f) || math.IsInf(f, 0) {
		return nil
	}
	return x
}

// MarshalJSON encodes the tensor as nested lists. If the port has keys, the innermost lists are
// objects with the keys in that order. NaN and infinities are null.
func (t *Tensor) MarshalJSON() ([]byte, error) { return t.appendJSON(nil, t.Dims, 0), nil }

// appendJSON appends the part of shape dims that starts at element first.
func (t *Tensor) appendJSON(to []byte, dims []int, first int) []byte {
	if len(dims) == 0 {
		return t.appendJSONElement(to, first)
	}
	brackets, keyed := "[]", len(dims) == 1 && t.Port.Keys != nil
	if keyed {
		brackets = "{}"
	}
	to = append(to, brackets[0])
	stride := elementCount(dims[1:])
	for i := range dims[0] {
		if i > 0 {
			to = append(to, ',')
		}
		if keyed {
			to = append(appendJSONString(to, t.Port.Keys[i]), ':')
		}
		to = t.appendJSON(to, dims[1:], first+i*stride)
	}
	return append(to, brackets[1])
}

func (t *Tensor) appendJSONElement(to []byte, i int) []byte {
	switch {
	case t.Port.Type == onnx.String:
		return appendJSONString(to, t.Text(i))
	case isInteger(t.Port.Type):
		return append(to, t.Text(i)...)
	}
	x, bits := t.Float(i), 8*t.Port.Encoding.Bytes()
	switch size := math.Abs(x); {
	case math.IsNaN(x) || math.IsInf(x, 0):
		return append(to, "null"...)
	case size != 0 && (size < 1e-6 || size >= 1e21): // as in package json
		return append(to, strings.Replace(strconv.FormatFloat(x, 'e', -1, bits), "e-0", "e-", 1)...)
	}
	return strconv.AppendFloat(to, x, 'f', -1, bits)
}

func appendJSONString(to []byte, s string) []byte {
	text, _ := json.Marshal(s) // encoding a string cannot fail
	return append(to, text...)
}
