package engines

import "strings"

// An operation is the text of an expression, as a list of words. The generator replaces these words:
//
//	I, L, F, D, V  an expression of the type i32, i64, f32, f64 or v128
//	@              an offset and an address in the input
//	#N             a number below N
type operation []string

var typeNames = map[string]string{"I": "i32", "L": "i64", "F": "f32", "D": "f64", "V": "v128"}

// operationTable lists operations by the types of their results. Statements have the type "".
type operationTable map[string][]operation

// add adds an instruction for each combination of a prefix and a name.
func (o operationTable) add(result, prefixes, names, operands string) {
	for prefix := range strings.FieldsSeq(prefixes) {
		for name := range strings.FieldsSeq(names) {
			variants := []string{name}
			if strings.Contains(name, "_?") {
				variants = []string{strings.Replace(name, "?", "s", 1), strings.Replace(name, "?", "u", 1)}
			}
			for _, variant := range variants {
				o[result] = append(o[result], strings.Fields(prefix+"."+variant+" "+operands))
			}
		}
	}
}

var operations = func() operationTable {
	o := operationTable{}
	o.addIntegers()
	o.addFloats()
	o.addLanes()
	o.addVectors()
	return o
}()

func (o operationTable) addIntegers() {
	for _, t := range []string{"I", "L"} {
		name := typeNames[t]
		o.add(t, name, "add sub mul and or xor shl shr_? rotl rotr", t+" "+t)
		o.add(t, name, "add sub mul and shl shr_? rotl", t+" ("+name+".const #70 )")
		o.add(t, name, "div_? rem_?", t+" ("+name+".or "+t+" ("+name+".const 2))")
		o.add(t, name, "div_? rem_?", t+" ("+name+".const 10)")
		o.add(t, name, "clz ctz popcnt extend8_s extend16_s", t)
		o.add(t, name, "load load8_? load16_?", "@")
		o.add(t, name, "trunc_sat_f32_?", "F")
		o.add(t, name, "trunc_sat_f64_?", "D")
		o.add(t, name, "trunc_f32_?", "(f32.convert_i32_u (i32.shr_u I (i32.const 2)))")
		o.add(t, name, "trunc_f64_?", "(f64.sqrt (f64.convert_i32_u I ))")
		o.add("I", name, "eq ne lt_? gt_? le_? ge_?", t+" "+t)
		o.add("I", name, "eqz", t)
		o.add("", name, "store store8 store16", "@ "+t)
	}
	o.add("I", "i32", "wrap_i64", "L")
	o.add("L", "i64", "extend_i32_?", "I")
	o.add("L", "i64", "extend32_s", "L")
	o.add("L", "i64", "load32_?", "@")
	o.add("", "i64", "store32", "@ L")
	o.add("", "memory", "copy fill", strings.Repeat("(i32.and I (i32.const 127)) ", 3))
}

func (o operationTable) addFloats() {
	for _, t := range []string{"F", "D"} {
		name := typeNames[t]
		o.add(t, name, "add sub mul div min max copysign", t+" "+t)
		o.add(t, name, "abs neg sqrt ceil floor trunc nearest", t)
		o.add(t, name, "convert_i32_?", "I")
		o.add(t, name, "convert_i64_?", "L")
		o.add("I", name, "eq ne lt gt le ge", t+" "+t)
		o.add("", name, "store", "@ "+t)
	}
	o.add("F", "f32", "demote_f64", "D")
	o.add("D", "f64", "promote_f32", "F")
	o.add("F", "f32", "reinterpret_i32", "I")
	o.add("D", "f64", "reinterpret_i64", "L")
	o.add("I", "i32", "reinterpret_f32", "F")
	o.add("L", "i64", "reinterpret_f64", "D")
}

func (o operationTable) addLanes() {
	for _, shape := range []struct{ name, scalar, sign string }{
		{name: "i8x16", scalar: "I", sign: "_?"},
		{name: "i16x8", scalar: "I", sign: "_?"},
		{name: "i32x4", scalar: "I"},
		{name: "i64x2", scalar: "L"},
		{name: "f32x4", scalar: "F"},
		{name: "f64x2", scalar: "D"},
	} {
		bits, lanes, _ := strings.Cut(shape.name[1:], "x")
		lane := " #" + lanes + " "
		o.add("V", shape.name, "splat", shape.scalar)
		o.add("V", shape.name, "replace_lane", lane+"V "+shape.scalar)
		o.add(shape.scalar, shape.name, "extract_lane"+shape.sign, lane+"V")
		o.add("V", "v128", "load"+bits+"_splat", "@")
		o.add("V", "v128", "load"+bits+"_lane", lane+"(i32.and I (i32.const 255)) V")
		o.add("", "v128", "store"+bits+"_lane", lane+"(i32.and I (i32.const 255)) V")
	}
}

func (o operationTable) addVectors() {
	const integers, floats = "i8x16 i16x8 i32x4 i64x2", "f32x4 f64x2"
	o.add("V", "v128", "load8x8_? load16x4_? load32x2_? load32_zero load64_zero", "@")
	o.add("V", "v128", "not", "V")
	o.add("V", "v128", "and andnot or xor", "V V")
	o.add("V", "v128", "bitselect", "V V V")
	o.add("I", "v128", "any_true", "V")
	o.add("I", integers, "all_true bitmask", "V")
	o.add("V", integers, "abs neg", "V")
	o.add("V", integers, "shl shr_?", "V I")
	o.add("V", integers, "add sub eq ne lt_s gt_s le_s ge_s", "V V")
	o.add("V", "i8x16 i16x8 i32x4", "lt_u gt_u le_u ge_u min_? max_?", "V V")
	o.add("V", "i8x16 i16x8", "add_sat_? sub_sat_? avgr_u", "V V")
	o.add("V", "i8x16", "popcnt", "V")
	o.add("V", "i8x16", "swizzle narrow_i16x8_?", "V V")
	o.add("V", "i8x16", "shuffle", strings.Repeat("#32 ", 16)+"V V")
	o.add("V", "i16x8", "extend_low_i8x16_? extend_high_i8x16_? extadd_pairwise_i8x16_?", "V")
	o.add("V", "i16x8", "mul q15mulr_sat_s narrow_i32x4_? extmul_low_i8x16_? extmul_high_i8x16_?", "V V")
	o.add("V", "i32x4", "extend_low_i16x8_? extend_high_i16x8_? extadd_pairwise_i16x8_?", "V")
	o.add("V", "i32x4", "trunc_sat_f32x4_? trunc_sat_f64x2_?_zero", "V")
	o.add("V", "i32x4", "mul dot_i16x8_s extmul_low_i16x8_? extmul_high_i16x8_?", "V V")
	o.add("V", "i64x2", "extend_low_i32x4_? extend_high_i32x4_?", "V")
	o.add("V", "i64x2", "mul extmul_low_i32x4_? extmul_high_i32x4_?", "V V")
	o.add("V", floats, "abs neg sqrt ceil floor trunc nearest", "V")
	o.add("V", floats, "add sub mul div min max pmin pmax eq ne lt gt le ge", "V V")
	o.add("V", "f32x4", "convert_i32x4_? demote_f64x2_zero", "V")
	o.add("V", "f64x2", "convert_low_i32x4_? promote_low_f32x4", "V")
}
