package wgsl

import "math"

// literal returns a constant expression. Like GPU shader compilers, it rejects a value that does
// not fit its type.
func literal(at position, kind kind, value int64) *expression {
	if (kind == i32 || kind == abstract) && value < math.MinInt32 || kind == i32 && value > math.MaxInt32 || kind == u32 && value < 0 || value > math.MaxUint32 {
		fail(at, "%d does not fit in type %s", value, kind)
	}
	return &expression{op: "literal", at: at, kind: kind, value: value}
}

// fold applies a binary operator to two 32-bit constants in 64-bit arithmetic.
func fold(op string, x, y int64) int64 {
	switch op {
	case "+":
		return x + y
	case "-":
		return x - y
	case "*":
		return x * y
	case "/":
		return x / y
	case "%":
		return x % y
	case "<<":
		return x << y
	case ">>":
		return x >> y
	case "&", "&&":
		return x & y
	case "|", "||":
		return x | y
	case "^":
		return x ^ y
	}
	return boolToInt(map[string]bool{"==": x == y, "!=": x != y, "<": x < y, ">": x > y, "<=": x <= y, ">=": x >= y}[op])
}

func boolToInt(yes bool) int64 {
	if yes {
		return 1
	}
	return 0
}

// conversion returns the expression for i32(e), u32(e) or bool(e).
func conversion(t token, e *expression) *expression {
	kind := map[string]kind{"i32": i32, "u32": u32, "bool": boolean}[t.text]
	switch {
	case e.kind == void:
		fail(t.at, "the argument has no value to convert")
	case e.literal() && kind == boolean:
		return literal(t.at, kind, boolToInt(e.value != 0))
	case e.kind == abstract:
		return coerce(e, kind)
	case e.literal() && kind == i32:
		return literal(t.at, kind, int64(int32(e.value)))
	case e.literal():
		return literal(t.at, kind, int64(uint32(e.value)))
	}
	return expression{op: "call", at: t.at, name: t.text, kind: kind}.withArgs(e)
}

// builtins maps the WGSL functions that a kernel may call to their signatures. Each letter is a
// parameter: x is any integer type, s is the same type as x, u is u32 and b is bool.
var builtins = map[string]string{
	"min": "xs", "max": "xs", "clamp": "xss", "abs": "x", "select": "xsb", "countOneBits": "x", "countLeadingZeros": "x",
	"countTrailingZeros": "x", "firstLeadingBit": "x", "extractBits": "xuu", "dot4I8Packed": "uu", "dot4U8Packed": "uu",
}

func builtin(t token, args []*expression) *expression {
	kind, constant := i32, true
	signature := builtins[t.text]
	for i, letter := range signature {
		if (letter == 'x' || letter == 's') && args[i].kind != abstract {
			kind = args[i].kind
			break
		}
	}
	if kind != i32 && kind != u32 {
		fail(t.at, "%s takes i32 or u32 arguments", t.text)
	}
	for i, letter := range signature {
		want := kind
		switch letter {
		case 'u':
			want = u32
		case 'b':
			want = boolean
		}
		args[i] = coerce(args[i], want)
		constant = constant && args[i].literal()
	}
	switch t.text {
	case "clamp":
		if args[1].literal() && args[2].literal() && args[1].value > args[2].value {
			fail(t.at, "clamp has a lower bound of %d, which is above its upper bound of %d", args[1].value, args[2].value)
		}
	case "extractBits":
		bits := int64(0)
		for _, e := range args[1:] {
			if e.literal() {
				bits += e.value
			}
		}
		if bits > 32 {
			fail(t.at, "the offset and count of extractBits exceed 32 bits")
		}
	case "dot4I8Packed":
		kind = i32
	case "dot4U8Packed":
		kind = u32
	}
	if constant {
		fail(t.at, "all arguments of %s are constants: write the result instead", t.text)
	}
	return expression{op: "call", at: t.at, name: t.text, kind: kind}.withArgs(args...)
}
