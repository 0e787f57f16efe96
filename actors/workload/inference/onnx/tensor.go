package onnx

import (
	"encoding/binary"
	"math"

	"github.com/x448/float16"
	"google.golang.org/protobuf/encoding/protowire"
)

// Tensor is a weight. Its values are not decoded until they are requested.
type Tensor struct {
	Type Type
	Dims []int64
	// File names the external data file, next to the model, that holds the values. Attach clears
	// it.
	File           string
	Offset, Length int64 // byte range in File; a Length of 0 means that it is not specified

	raw     []byte // little-endian values from raw_data
	fixed   []byte // little-endian values from float_data or double_data
	varints []byte
	strings []string
	count   int64
}

// Count returns the number of values.
func (t *Tensor) Count() int64 { return t.count }

// widths maps each supported type to the size in bytes of one value in raw.
var widths = map[Type]int64{
	Float32: 4, Uint8: 1, Int8: 1, Uint16: 2, Int16: 2, Int32: 4, Int64: 8, Bool: 1, Float16: 2, Float64: 8, Uint32: 4, Uint64: 8,
}

func (r *reader) tensor(s []byte) (name string, t *Tensor) {
	r.countItem()
	t = &Tensor{Dims: []int64{}}
	// Usually the values are a single packed protobuf field, which is used without copying.
	join := func(to *[]byte, s []byte) {
		if *to == nil {
			*to = s[:len(s):len(s)]
		} else {
			*to = append(*to, s...)
		}
	}
	r.fields(s, "a weight", func(n protowire.Number, v uint64, s []byte) {
		switch n {
		case 1:
			t.Dims = r.appendInts(t.Dims, v, s)
		case 2:
			t.Type = Type(v)
		case 3:
			fail("a weight is split into segments, which is not supported")
		case 4:
			if s == nil {
				s = protowire.AppendFixed32(nil, uint32(v))
			}
			join(&t.fixed, s)
		case 10:
			if s == nil {
				s = protowire.AppendFixed64(nil, v)
			}
			join(&t.fixed, s)
		case 5, 7, 11:
			if s == nil {
				s = protowire.AppendVarint(nil, v)
			}
			join(&t.varints, s)
		case 6:
			r.countElement()
			t.strings = append(t.strings, r.text(s))
		case 8:
			name = r.text(s)
		case 9:
			t.raw = s
		case 13:
			switch key, value := r.pair(s); key {
			case "location":
				t.File = value
			case "offset":
				t.Offset = parseDecimal(value)
			case "length":
				t.Length = parseDecimal(value)
			}
		case 14:
			if v == 1 && t.File == "" {
				t.File = "?"
			}
		}
	})
	if len(t.Dims) > maxAxes {
		fail("weight %q has %d axes, but at most %d are supported", name, len(t.Dims), maxAxes)
	}
	count, ok := product(t.Dims)
	if !ok {
		fail("weight %q has an invalid shape %v", name, t.Dims)
	}
	t.count = count
	if t.File == "" {
		t.check(name)
	}
	return name, t
}

func parseDecimal(s string) (n int64) {
	for _, c := range []byte(s) {
		if c < '0' || c > '9' || n > math.MaxInt64/10-1 {
			fail("the offset or length of an external weight is %q, which is not a number", s)
		}
		n = n*10 + int64(c-'0')
	}
	return n
}

// check verifies that the number of values matches the shape, which detects a truncated or edited
// file.
func (t *Tensor) check(name string) {
	width, ok := widths[t.Type]
	if !ok && t.Type != String {
		return // an unsupported type is rejected only when its values are requested
	}
	have := int64(0)
	switch {
	case t.Type == String:
		have = int64(len(t.strings))
	case t.raw != nil:
		if have = int64(len(t.raw)) / width; int64(len(t.raw)) != have*width {
			have = -1
		}
	case t.Type == Float32 || t.Type == Float64:
		have = int64(len(t.fixed)) / width
	default:
		t.fixed = nil
		for _, c := range t.varints {
			if c < 0x80 {
				have++
			}
		}
	}
	if have != t.count {
		fail("the number of values in weight %q does not match its shape %v: the file is damaged", name, t.Dims)
	}
}

// Attach supplies the contents of the external data file that t.File names. The name of the tensor
// is used in errors.
func (t *Tensor) Attach(name string, file []byte) error {
	width, size := widths[t.Type], int64(len(file))
	want := t.count * width
	if t.Offset > size || size-t.Offset < want || t.Length != 0 && t.Length != want {
		return &Error{"weight \"" + name + "\" extends beyond the end of " + t.File + ": the file is truncated or belongs to another model"}
	}
	t.raw, t.File = file[t.Offset:t.Offset+want], ""
	return nil
}

// Bytes returns the values in their own type, in little-endian order. The result is usually a part of
// the file, and the caller must not modify it. Errors are of type *Error.
func (t *Tensor) Bytes() ([]byte, error) {
	if err := t.checkNumeric(); err != nil {
		return nil, err
	}
	width := widths[t.Type]
	if t.raw != nil {
		return t.raw, nil
	}
	if t.fixed != nil {
		return t.fixed[:t.count*width], nil
	}
	out := make([]byte, t.count*width+8)
	rest := t.varints
	for i := range t.count {
		v, n := protowire.ConsumeVarint(rest)
		if n < 0 {
			return nil, &Error{Detail: "a weight is damaged"}
		}
		rest = rest[n:]
		binary.LittleEndian.PutUint64(out[i*width:], v) // The next value overwrites the excess.
	}
	return out[:t.count*width], nil
}

// Floats returns the values as float32. Errors are of type *Error.
func (t *Tensor) Floats() ([]float32, error) {
	if err := t.checkNumeric(); err != nil {
		return nil, err
	}
	if t.Type != Float32 {
		out := make([]float32, t.count)
		err := t.each(func(i int64, f float64, n int64) {
			switch {
			case t.Type == Uint64:
				out[i] = float32(uint64(n))
			case t.Type.Whole():
				out[i] = float32(n)
			default:
				out[i] = float32(f)
			}
		})
		return out, err
	}
	b := t.raw
	if b == nil {
		b = t.fixed
	}
	out := make([]float32, t.count)
	for i := range out {
		out[i] = math.Float32frombits(binary.LittleEndian.Uint32(b[4*i:]))
	}
	return out, nil
}

// Ints returns the values as int64. Floating-point values are truncated.
func (t *Tensor) Ints() ([]int64, error) {
	if err := t.checkNumeric(); err != nil {
		return nil, err
	}
	out := make([]int64, t.count)
	err := t.each(func(i int64, f float64, n int64) {
		if out[i] = n; !t.Type.Whole() {
			out[i] = int64(f)
		}
	})
	return out, err
}

// Float64s returns the values as float64, which is exact except for integers beyond 2^53.
func (t *Tensor) Float64s() ([]float64, error) {
	if err := t.checkNumeric(); err != nil {
		return nil, err
	}
	out := make([]float64, t.count)
	err := t.each(func(i int64, f float64, n int64) {
		switch {
		case t.Type == Uint64:
			out[i] = float64(uint64(n))
		case t.Type.Whole():
			out[i] = float64(n)
		default:
			out[i] = f
		}
	})
	return out, err
}

// Strings returns the values of a tensor of type String. The caller must not modify them.
func (t *Tensor) Strings() ([]string, error) {
	switch {
	case t.Type != String:
		return nil, &Error{"a weight has elements of type " + t.Type.String() + ", but strings are required"}
	case int64(len(t.strings)) != t.count:
		return nil, &Error{"a weight has its strings in an external file, which ONNX does not allow"}
	}
	return t.strings, nil
}

// checkNumeric returns an error unless the tensor's values are loaded and are numbers of a supported type.
func (t *Tensor) checkNumeric() error {
	if t.File != "" {
		return &Error{"the external weights file " + t.File + " is missing: put it in the same directory as the model"}
	}
	if widths[t.Type] == 0 {
		return &Error{"a weight has elements of type " + t.Type.String() + ", which is not supported"}
	}
	return nil
}

// each calls f with every value of a tensor that has passed checkNumeric: in n if its type is
// whole, and otherwise in x.
func (t *Tensor) each(f func(i int64, x float64, n int64)) error {
	width := widths[t.Type]
	b := t.raw
	if b == nil {
		b = t.fixed
	}
	if b == nil {
		for i, s := int64(0), t.varints; i < t.count; i++ {
			v, n := protowire.ConsumeVarint(s)
			if n < 0 {
				return &Error{"a weight is damaged"}
			}
			s = s[n:]
			if t.Type == Float16 {
				f(i, float16Value(uint16(v)), 0)
			} else {
				f(i, 0, int64(v))
			}
		}
		return nil
	}
	for i := range t.count {
		s := b[i*width:]
		switch t.Type {
		case Float32:
			f(i, float64(math.Float32frombits(binary.LittleEndian.Uint32(s))), 0)
		case Float64:
			f(i, math.Float64frombits(binary.LittleEndian.Uint64(s)), 0)
		case Float16:
			f(i, float16Value(binary.LittleEndian.Uint16(s)), 0)
		case Uint8, Bool:
			f(i, 0, int64(s[0]))
		case Int8:
			f(i, 0, int64(int8(s[0])))
		case Uint16:
			f(i, 0, int64(binary.LittleEndian.Uint16(s)))
		case Int16:
			f(i, 0, int64(int16(binary.LittleEndian.Uint16(s))))
		case Int32:
			f(i, 0, int64(int32(binary.LittleEndian.Uint32(s))))
		case Uint32:
			f(i, 0, int64(binary.LittleEndian.Uint32(s)))
		default:
			f(i, 0, int64(binary.LittleEndian.Uint64(s)))
		}
	}
	return nil
}

// float16Value decodes an IEEE 754 half-precision number.
func float16Value(h uint16) float64 { return float64(float16.Frombits(h).Float32()) }

// RoundToFloat16 returns the half-precision number nearest to x. It does not convert x to float32
// first, because rounding twice can turn a number that is close to a tie into a tie.
func RoundToFloat16(x float64) float64 {
	if !(math.Abs(x) < 65520) {
		return x * math.Inf(1)
	}
	_, exponent := math.Frexp(x)
	unit := math.Ldexp(1, max(exponent, -13)-11) // the spacing of float16 values near x
	return math.RoundToEven(x/unit) * unit
}

// Filled returns a tensor of the given type and shape in which every element is number.
func Filled(kind Type, dims []int64, number float64) (*Tensor, error) {
	n, ok := product(dims)
	if !ok || n > maxItems {
		return nil, &Error{"the shape is invalid or too large to fill with a single value"}
	}
	t := &Tensor{Type: kind, Dims: dims, count: n}
	switch {
	case kind == Float32:
		for range n {
			t.fixed = binary.LittleEndian.AppendUint32(t.fixed, math.Float32bits(float32(number)))
		}
	case kind == Float64:
		for range n {
			t.fixed = binary.LittleEndian.AppendUint64(t.fixed, math.Float64bits(number))
		}
	case kind.Whole() && kind != String && number == math.Trunc(number) && math.Abs(number) < 1<<53:
		for range n {
			t.varints = protowire.AppendVarint(t.varints, uint64(int64(number)))
		}
	default:
		return nil, &Error{"the value cannot be represented in type " + kind.String()}
	}
	return t, nil
}
