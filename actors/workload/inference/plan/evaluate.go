package plan

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
)

// A node whose inputs are all constant is evaluated at planning time by running its steps, so its
// results have the bits that a worker would compute. The commonest cases, which folding.go covers,
// are evaluated without that.

// MaxEvaluatedBytes is the size of the largest results of one node that are computed at planning
// time.
const MaxEvaluatedBytes = 48 << 20

// evaluated lowers the node and returns its results as constants. It returns false if they must be
// computed by the workers.
func (c *call) evaluated(lower func(c *call) []*value) ([]*value, bool) {
	if c.evaluate == nil || slices.ContainsFunc(c.in, (*value).isComputed) || slices.ContainsFunc(c.in, (*value).isSequence) || hasSubgraph(c.node) {
		return nil, false
	}
	b := &builder{
		opset: c.opset, mlOpset: c.mlOpset, strings: c.strings, stored: c.stored, placed: map[blockID]int{},
		uses: c.uses, node: c.node,
	}
	out := lower(&call{builder: b, node: c.node, in: slices.Clone(c.in)})
	given, produced := 0, 0
	for _, v := range c.in {
		if v != nil {
			given += 4 * EncodingOf(v.kind).words() * size(v.dims)
		}
	}
	for _, v := range out {
		if !v.isComputed() {
			continue
		}
		if v.isRounded() {
			return nil, false
		}
		b.outputs = append(b.outputs, port{value: b.generalOperand(v), strings: b.strings})
		produced += 4 * EncodingOf(v.kind).words() * v.largestSize()
	}
	if len(b.outputs) == 0 {
		return out, true
	}
	// Large results of small inputs are cheaper to compute than to send as weights.
	if max(given, produced) > MaxEvaluatedBytes || produced > 4*given+4<<20 {
		return nil, false
	}
	b.pack()
	data, err := c.evaluate(b.wholeSection().encode())
	if err != nil {
		fail("%v", err)
	}
	for i, v := range out {
		if v.isComputed() {
			if out[i], data, err = decodeConstant(v, data); err != nil {
				fail("%v", err)
			}
		}
	}
	return out, true
}

func hasSubgraph(n *onnx.Node) bool {
	for _, a := range n.Attributes {
		if a.Graph != nil {
			return true
		}
	}
	return false
}

// decodeConstant decodes the elements of the output v from the start of data, and returns the rest.
func decodeConstant(v *value, data []byte) (constant *value, rest []byte, err error) {
	short := fmt.Errorf("the evaluation returned too few bytes (%d)", len(data))
	dims := v.dims
	if v.isVariable() {
		if len(data) < 4 || len(data) < 4+4*int(data[0]) {
			return nil, nil, short
		}
		dims = make([]int, data[0])
		for a := range dims {
			dims[a] = int(binary.LittleEndian.Uint32(data[4+4*a:]))
		}
		data = data[4+4*len(dims):]
	}
	n, encoding := size(dims), EncodingOf(v.kind)
	if len(data) < n*encoding.Bytes() {
		return nil, nil, short
	}
	switch encoding {
	case Int64:
		constant = intConstant(decodeAll(data, n, 8, func(b []byte) int64 { return int64(binary.LittleEndian.Uint64(b)) }), dims...).as(v.kind)
	case Float64:
		constant = doubleConstant(decodeAll(data, n, 8, func(b []byte) float64 { return math.Float64frombits(binary.LittleEndian.Uint64(b)) }), dims...)
	default:
		floats := decodeAll(data, n, 4, func(b []byte) float32 { return math.Float32frombits(binary.LittleEndian.Uint32(b)) })
		constant = convertConstant(floatConstant(floats, dims...), v.kind)
	}
	constant.keys = v.keys
	return constant, data[n*encoding.Bytes():], nil
}

func decodeAll[T any](data []byte, n, width int, decode func([]byte) T) []T {
	all := make([]T, n)
	for i := range all {
		all[i] = decode(data[i*width:])
	}
	return all
}
