package plan

import (
	"encoding/binary"
	"math"
	"slices"

	"github.com/x448/float16"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
)

// Decoding a weight takes up to eight times its size in the file. A large weight therefore stays in
// the file's bytes as a stored constant. Products and lookups read it from there when the plan is
// written, and it is decoded only if another operator needs it.

// minStored is the number of elements from which a weight is a stored constant.
const minStored = 1 << 14

// maxDecoded limits the decoded elements of all stored constants, and with them the planner's memory.
const maxDecoded = 1 << 29

// storedWidths has the size in bytes of an element, for each type that a stored constant can have.
var storedWidths = map[onnx.Type]int{onnx.Float32: 4, onnx.Float16: 2, onnx.Uint8: 1, onnx.Int8: 1}

// storedInputs lists the inputs that an operator accepts as stored constants. Its lowering must read
// them through the methods of value, because their fields floats and ints are nil.
var storedInputs = map[string][]int{
	"Cast": {0}, "DequantizeLinear": {0}, "Gather": {0}, "Identity": {0}, "Shape": {0}, "Size": {0}, "Transpose": {0},
	"Conv": {1}, "ConvInteger": {1}, "Gemm": {1}, "MatMul": {1}, "MatMulInteger": {1},
	"QLinearConv": {3}, "QLinearMatMul": {3},

	"com.microsoft:Attention":                {1},
	"com.microsoft:DynamicQuantizeMatMul":    {1},
	"com.microsoft:EmbedLayerNormalization":  {2, 3, 4},
	"com.microsoft:FusedConv":                {1},
	"com.microsoft:FusedGemm":                {1},
	"com.microsoft:FusedMatMul":              {1},
	"com.microsoft:MatMulIntegerToFloat":     {1},
	"com.microsoft:QAttention":               {1},
	"com.microsoft:QEmbedLayerNormalization": {2, 3, 4},
	"com.microsoft:QGemm":                    {3},
}

// A storedArray holds the elements of a stored constant, and the conversions that the network has
// applied to them.
type storedArray struct {
	data  []byte    // little-endian; part of the model's file
	kind  onnx.Type // of the elements in data
	width int       // bytes per element

	// If scales is not nil, the elements are dequantised. The scales and the zero points have the same
	// length, and belong to the axis that has the given stride.
	scales, zeros []float32
	stride        int
	toFloat16     bool // the elements are finally rounded to float16

	derived map[derivation]any // see derive
	counted bool               // the array is part of a builder's decodedCount
}

// weight returns a tensor of the network as a constant, which is stored if it is large.
func (b *builder) weight(where string, t *onnx.Tensor) *value {
	if t.Count() < minStored || storedWidths[t.Type] == 0 {
		return b.decodeWeight(where, t)
	}
	if b.stored[t] == nil {
		data, err := t.Bytes()
		if err != nil {
			panic(&Error{Where: where, Detail: err.Error()})
		}
		b.stored[t] = &storedArray{data: data, kind: t.Type, width: storedWidths[t.Type], derived: map[derivation]any{}}
	}
	dims := clampInts(t.Dims)
	return &value{kind: computedType(t.Type), dims: dims, strides: rowMajor(dims), stored: b.stored[t]}
}

// integer returns an element of an array of 8-bit integers, without conversions.
func (s *storedArray) integer(at int) int64 {
	if s.kind == onnx.Int8 {
		return int64(int8(s.data[at]))
	}
	return int64(s.data[at])
}

// float returns an element after all conversions.
func (s *storedArray) float(at int) (x float32) {
	switch s.kind {
	case onnx.Float32:
		x = math.Float32frombits(binary.LittleEndian.Uint32(s.data[4*at:]))
	case onnx.Float16:
		x = float16.Frombits(binary.LittleEndian.Uint16(s.data[2*at:])).Float32()
	default:
		x = float32(s.integer(at))
	}
	if s.scales != nil {
		i := s.channel(at)
		x = (x - s.zeros[i]) * s.scales[i]
	}
	if s.toFloat16 {
		x = float32(onnx.RoundToFloat16(float64(x)))
	}
	return x
}

// channel returns the index of an element's scale and zero point.
func (s *storedArray) channel(at int) int {
	if len(s.scales) == 1 {
		return 0
	}
	return at / s.stride % len(s.scales)
}

// largestMagnitude is like the function of that name, for all elements.
func (s *storedArray) largestMagnitude() float64 {
	var largest uint32
	for at := range len(s.data) / s.width {
		largest = max(largest, math.Float32bits(s.float(at))&^(1<<31))
	}
	return float64(math.Float32frombits(largest))
}

// decoded returns v as an ordinary constant if it is stored, and otherwise unchanged. All views of an
// array share its decoded elements.
func (v *value) decoded() *value {
	if v == nil || v.stored == nil {
		return v
	}
	whole := &value{dims: []int{len(v.stored.data) / v.stored.width}, strides: []int{1}, stored: v.stored}
	w := *v
	w.stored = nil
	if v.kind.Whole() {
		w.ints = derive[[]int64, int64](nil, "ints", whole, nil, whole.allInts)
	} else {
		w.floats = derive[[]float32, int64](nil, "floats", whole, nil, whole.allFloats)
	}
	return &w
}

// decode is like [value.decoded], and lets the variants share what they derive from the result.
func (b *builder) decode(v *value) *value {
	if v == nil || v.stored == nil {
		return v
	}
	if s := v.stored; !s.counted {
		s.counted = true
		b.decodedCount += len(s.data) / s.width
	}
	if b.decodedCount > maxDecoded {
		fail("more than %d million weights are read by operators other than products, convolutions and Gather: "+
			"fold the network's constants when you export it", maxDecoded/1_000_000)
	}
	w := v.decoded()
	if b.cache != nil {
		b.cache.arrays[firstElement(w)] = true
	}
	return w
}

// decodeInputs decodes the stored constants that the named operator does not accept.
func (c *call) decodeInputs(operator string) {
	for i, v := range c.in {
		if v != nil && v.stored != nil && !slices.Contains(storedInputs[operator], i) {
			c.in[i] = c.decode(v)
		}
	}
}

// withConversion returns a stored constant as float32, with the named further conversion.
func (v *value) withConversion(name string, parameters [][]float64, add func(*storedArray)) *value {
	w := v.as(onnx.Float32)
	w.stored = derive(nil, name, v, parameters, func() *storedArray {
		s := *v.stored
		s.derived = map[derivation]any{}
		s.counted = false
		add(&s)
		return &s
	})
	return w
}

// castStored casts a stored constant to float32 or float16.
func castStored(x *value, to onnx.Type) *value {
	if to == onnx.Float32 || x.stored.kind != onnx.Float32 && x.stored.scales == nil {
		return x.as(onnx.Float32) // No element changes.
	}
	return x.withConversion("float16", nil, func(s *storedArray) { s.toFloat16 = true })
}

// dequantizeStored dequantises a stored constant of 8-bit integers, which is a whole array with its
// axes in any order. The scale and the zero point are results of [call.alongAxis].
func dequantizeStored(x, scale, zero *value) *value {
	dims := broadcast(scale.dims, zero.dims)
	scale = scale.broadcastTo(dims)
	zero = zero.broadcastTo(dims)
	stride := 0
	if len(dims) > 0 {
		stride = x.strides[x.rank()-len(dims)]
	}
	parameters := [][]float64{scale.allDoubles(), zero.allDoubles(), {float64(stride)}}
	return x.withConversion("dequantized", parameters, func(s *storedArray) {
		s.scales = scale.allFloats()
		s.zeros = zero.allFloats()
		s.stride = stride
	})
}
