package kernel

import "math"

// literal refuses what does not fit, because compilers for graphics cards do.
func literal(at position, kind kind, value int64) *expression {
	if (kind == i32 || kind == abstract) && value < math.MinInt32 || kind == i32 && value > math.MaxInt32 || kind == u32 && value < 0 || value > math.MaxUint32 {
		fail(at, "%d does not fit %s", value, kind)
	}
	return &expression{op: "literal", at: at, kind: kind, value: value}
}

// fold computes an operator of two constants of 32 bits, without loss.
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

// converted is i32(e), u32(e) or bool(e).
func conversion(t token, e *expression) *expression {
	kind := map[string]kind{"i32": i32, "u32": u32, "bool": boolean}[t.text]
	switch {
	case e.kind == void:
		fail(t.at, "nothing to convert")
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

// builtins are the functions of WGSL that a kernel may call, with a letter for each value: x any number, s the same type as the
// others, u u32, b bool.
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
		fail(t.at, "%s takes numbers", t.text)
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
			fail(t.at, "clamp between %d and %d", args[1].value, args[2].value)
		}
	case "extractBits":
		bits := int64(0)
		for _, e := range args[1:] {
			if e.literal() {
				bits += e.value
			}
		}
		if bits > 32 {
			fail(t.at, "extractBits beyond 32 bits")
		}
	case "dot4I8Packed":
		kind = i32
	case "dot4U8Packed":
		kind = u32
	}
	if constant {
		fail(t.at, "%s of constants: write its value", t.text)
	}
	return expression{op: "call", at: t.at, name: t.text, kind: kind}.withArgs(args...)
}
