package plan

import (
	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
)

// supportedType reports whether tensors of the type can be computed.
func supportedType(t onnx.Type) bool { return t >= onnx.Float32 && t <= onnx.Uint64 }

// computedType returns the type in which values of type t are computed. As in onnxruntime on a CPU,
// float16 is computed in float32, and rounded only by Cast and in the outputs.
func computedType(t onnx.Type) onnx.Type {
	if t == onnx.Float16 {
		return onnx.Float32
	}
	return t
}

func (c *call) cast() *value {
	a := c.attribute("to", onnx.Int)
	if a == nil {
		fail("the attribute \"to\" is missing")
	}
	return c.converted(c.arg(0), onnx.Type(a.Int))
}

// converted casts x to another type.
func (b *builder) converted(x *value, to onnx.Type) *value {
	switch {
	case x.kind == to:
		return x
	case !supportedType(to) || to == onnx.String || x.kind == onnx.String:
		fail("casting from %s to %s is not supported", x.kind, to)
	case x.stored != nil && computedType(to) == onnx.Float32:
		return castStored(x, to)
	case x.constant():
		return convertConstant(x, to)
	case x.encoding == Float32 && !x.isVariable() && to == onnx.Float32:
		y := x.as(to)
		y.largestSum = 0
		return y
	case x.encoding == Float32 && !x.isVariable() && widens(x.kind, to):
		return x.as(to)
	}
	return b.general(opCast, like(x, to), []*value{x}).as(computedType(to))
}

// widens reports whether a cast between integer types keeps every value that float32 steps produce.
func widens(from, to onnx.Type) bool {
	switch to {
	case onnx.Int64:
		return from.Whole()
	case onnx.Int32:
		return from.Whole() && EncodingOf(from) == Float32
	case onnx.Int16:
		return from == onnx.Int8 || from == onnx.Uint8
	case onnx.Uint16, onnx.Uint32, onnx.Uint64:
		return from == onnx.Uint8
	}
	return false
}

// convertConstant gives the same results as cast in c/arithmetic.c.
func convertConstant(x *value, to onnx.Type) *value {
	x = x.decoded()
	y := &value{kind: computedType(to), dims: x.dims, strides: rowMajor(x.dims)}
	switch {
	case to == onnx.Float32:
		y.floats = x.allFloats()
	case to == onnx.Float64:
		y.doubles = x.allDoubles()
	case to == onnx.Float16:
		y.floats = make([]float32, size(x.dims))
		x.walk(func(i, at int) { y.floats[i] = float32(onnx.RoundToFloat16(x.number(at))) })
	default:
		y.ints = make([]int64, size(x.dims))
		x.walk(func(i, at int) {
			switch {
			case x.ints != nil:
				y.ints[i] = wrap(x.ints[at], to)
			case to == onnx.Bool:
				y.ints[i] = boolToInt(x.number(at) != 0)
			default:
				y.ints[i] = wrap(truncate(x.number(at), to), to)
			}
		})
	}
	return y
}

// typedScalar returns a constant of the given type without axes.
func typedScalar(x float64, kind onnx.Type) *value {
	return convertConstant(doubleConstant([]float64{x}), kind)
}

// wrap reduces n to the range of an integer or boolean type.
func wrap(n int64, kind onnx.Type) int64 {
	switch kind {
	case onnx.Bool:
		return boolToInt(n != 0)
	case onnx.Uint8:
		return int64(uint8(n))
	case onnx.Int8:
		return int64(int8(n))
	case onnx.Uint16:
		return int64(uint16(n))
	case onnx.Int16:
		return int64(int16(n))
	case onnx.Uint32:
		return int64(uint32(n))
	case onnx.Int32:
		return int64(int32(n))
	}
	return n
}

// truncate converts x to an integer. Unlike Go's conversion, it gives the same result on every CPU
// if x is out of range.
func truncate(x float64, kind onnx.Type) int64 {
	limit := float64(1 << 31)
	if kind == onnx.Int64 || kind == onnx.Uint64 || kind == onnx.Uint32 {
		limit = 1 << 63
	}
	switch {
	case x >= -limit && x < limit:
		return int64(x)
	case kind == onnx.Uint64 && x >= limit && x < 2*limit:
		return int64(uint64(x))
	}
	return int64(-limit)
}
