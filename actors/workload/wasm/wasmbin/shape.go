package wasmbin

import "github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin/op"

// A shape describes an instruction whose operand types follow from its opcode alone.
type shape struct {
	Signature
	known bool
	bytes uint32 // the size of its memory access, or 0
	lanes byte   // the number of lanes from which an immediate selects, or 0
}

type shapeTable [256]shape

// These are the lists of one type.
const (
	i32  = string(rune(I32))
	i64  = string(rune(I64))
	f32  = string(rune(F32))
	f64  = string(rune(F64))
	v128 = string(rune(V128))
)

// span gives a signature to the opcodes from first to last.
func (t *shapeTable) span(first, last int, params, results string) {
	for code := first; code <= last; code++ {
		t.each(params, results, code)
	}
}

func (t *shapeTable) each(params, results string, codes ...int) {
	for _, code := range codes {
		t[code] = shape{Signature: Signature{Params: params, Results: results}, known: true}
	}
}

// accesses describes consecutive loads or stores by their sizes in bytes.
func (t *shapeTable) accesses(first int, params, results string, sizes ...uint32) {
	for n, size := range sizes {
		t.each(params, results, first+n)
		t[first+n].bytes = size
	}
}

// conversions describes consecutive instructions that turn each of the operand types into the result.
func (t *shapeTable) conversions(first int, result string, operands ...string) {
	for n, operand := range operands {
		t.each(operand, result, first+n)
	}
}

var plainShapes = func() (t shapeTable) {
	t.each("", "", op.Nop)
	for n, number := range []string{i32, i64, f32, f64} {
		size := uint32(4 + n%2*4)
		t.accesses(op.I32Load+n, i32, number, size)
		t.accesses(op.I32Store+n, i32+number, "", size)
		t.each("", number, op.I32Const+n)
	}
	t.accesses(0x2c, i32, i32, 1, 1, 2, 2) // narrow loads and stores
	t.accesses(0x30, i32, i64, 1, 1, 2, 2, 4, 4)
	t.accesses(0x3a, i32+i32, "", 1, 2)
	t.accesses(0x3c, i32+i64, "", 1, 2, 4)
	t.each("", i32, op.MemorySize)
	t.each(i32, i32, op.MemoryGrow, op.I32IsZero)
	t.each(i64, i32, op.I64IsZero)
	t.span(0x46, 0x4f, i32+i32, i32) // comparisons
	t.span(0x51, 0x5a, i64+i64, i32)
	t.span(0x5b, 0x60, f32+f32, i32)
	t.span(0x61, 0x66, f64+f64, i32)
	t.span(0x67, 0x69, i32, i32) // arithmetic
	t.span(0x6a, 0x78, i32+i32, i32)
	t.span(0x79, 0x7b, i64, i64)
	t.span(0x7c, 0x8a, i64+i64, i64)
	t.span(0x8b, 0x91, f32, f32)
	t.span(0x92, 0x98, f32+f32, f32)
	t.span(0x99, 0x9f, f64, f64)
	t.span(0xa0, 0xa6, f64+f64, f64)
	t.conversions(0xa7, i32, i64, f32, f32, f64, f64)
	t.conversions(0xac, i64, i32, i32, f32, f32, f64, f64)
	t.conversions(0xb2, f32, i32, i32, i64, i64, f64)
	t.conversions(0xb7, f64, i32, i32, i64, i64, f32)
	t.each(f32, i32, 0xbc) // reinterpretations
	t.each(f64, i64, 0xbd)
	t.each(i32, f32, 0xbe)
	t.each(i64, f64, 0xbf)
	t.span(0xc0, 0xc1, i32, i32) // sign extensions
	t.span(0xc2, 0xc4, i64, i64)
	t.each("", Types(FuncRef), op.RefFunc)
	return t
}()

var miscShapes = func() (t shapeTable) {
	t.conversions(0, i32, f32, f32, f64, f64)
	t.conversions(4, i64, f32, f32, f64, f64)
	t.each(i32+i32+i32, "", op.MemoryInit, op.MemoryCopy, op.MemoryFill, op.TableInit, op.TableCopy)
	t.each("", "", op.DataDrop, op.ElemDrop)
	t.each("", i32, op.TableSize)
	return t
}()

var vectorShapes = func() (t shapeTable) {
	t.span(op.VecShuffle, op.VecLast, v128+v128, v128) // The following lines list the exceptions.
	t.accesses(op.VecLoad, i32, v128, 16, 8, 8, 8, 8, 8, 8, 1, 2, 4, 8)
	t.accesses(op.VecStore, i32+v128, "", 16)
	t.each("", v128, op.VecConst)
	t.conversions(0x0f, v128, i32, i32, i32, i64, f32, f64) // splats

	t.span(0x15, 0x1b, v128, i32) // extractions and replacements of lanes
	t.each(v128+i32, v128, 0x17, 0x1a, 0x1c)
	for n, number := range []string{i64, f32, f64} {
		t.each(v128, number, 0x1d+2*n)
		t.each(v128+number, v128, 0x1e+2*n)
	}
	for n, lanes := range []byte{16, 16, 16, 8, 8, 8, 4, 4, 2, 2, 4, 4, 2, 2} {
		t[0x15+n].lanes = lanes
	}

	t.accesses(0x54, i32+v128, v128, 1, 2, 4, 8) // loads and stores of lanes
	t.accesses(0x58, i32+v128, "", 1, 2, 4, 8)
	for code := 0x54; code <= 0x5b; code++ {
		t[code].lanes = byte(16 / t[code].bytes)
	}
	t.accesses(0x5c, i32, v128, 4, 8)

	t.each(v128+v128+v128, v128, op.VecBitselect)
	t.each(v128, i32, 0x53, 0x63, 0x64, 0x83, 0x84, 0xa3, 0xa4, 0xc3, 0xc4)                        // tests and masks
	t.each(v128+i32, v128, 0x6b, 0x6c, 0x6d, 0x8b, 0x8c, 0x8d, 0xab, 0xac, 0xad, 0xcb, 0xcc, 0xcd) // shifts
	t.each(v128, v128, 0x4d, 0x5e, 0x5f, 0x60, 0x61, 0x62, 0x67, 0x68, 0x69, 0x6a, 0x74, 0x75, 0x7a, 0x7c, 0x7d, 0x7e,
		0x7f, 0x80, 0x81, 0x87, 0x88, 0x89, 0x8a, 0x94, 0xa0, 0xa1, 0xa7, 0xa8, 0xa9, 0xaa, 0xc0, 0xc1, 0xc7, 0xc8,
		0xc9, 0xca, 0xe0, 0xe1, 0xe3, 0xec, 0xed, 0xef, 0xf8, 0xf9, 0xfa, 0xfb, 0xfc, 0xfd, 0xfe, 0xff)
	for _, unassigned := range []int{
		0x9a, 0xa2, 0xa5, 0xa6, 0xaf, 0xb0, 0xb2, 0xb3, 0xb4, 0xbb, 0xc2, 0xc5, 0xc6, 0xcf, 0xd0, 0xd2, 0xd3, 0xd4,
		0xe2, 0xee,
	} {
		t[unassigned] = shape{}
	}
	return t
}()

// anyType stands for an operand whose type the opcode does not determine.
const anyType = 0

// Effect returns the types that an instruction pops and pushes. It gives the type 0 to the operands of drop, select
// and ref.is_null, which have several. It returns nothing for instructions that branch, throw or delimit a block.
func (c *Code) Effect(i *Instruction) Signature {
	const unknown = string(rune(anyType))
	m := c.module
	switch i.Op {
	case op.LocalGet:
		return Signature{Results: Types(c.LocalType(i.Index))}
	case op.LocalSet:
		return Signature{Params: Types(c.LocalType(i.Index))}
	case op.LocalTee:
		t := Types(c.LocalType(i.Index))
		return Signature{Params: t, Results: t}
	case op.GlobalGet:
		return Signature{Results: Types(m.Globals[i.Index].Type)}
	case op.GlobalSet:
		return Signature{Params: Types(m.Globals[i.Index].Type)}
	case op.Call:
		return m.SignatureOf(i.Index)
	case op.CallIndirect:
		return Signature{Params: m.Types[i.Index].Params + i32, Results: m.Types[i.Index].Results}
	case op.Drop:
		return Signature{Params: unknown}
	case op.Select:
		return Signature{Params: unknown + unknown + i32, Results: unknown}
	case op.SelectTyped:
		return Signature{Params: Types(i.Type, i.Type, I32), Results: Types(i.Type)}
	case op.RefNull:
		return Signature{Results: Types(i.Type)}
	case op.RefIsNull:
		return Signature{Params: unknown, Results: i32}
	case op.TableGet:
		return Signature{Params: i32, Results: Types(i.Type)}
	case op.TableSet:
		return Signature{Params: Types(I32, i.Type)}
	case op.Vector:
		return vectorShapes[i.Sub].Signature
	case op.Misc:
		switch i.Sub {
		case op.TableGrow:
			return Signature{Params: Types(i.Type, I32), Results: i32}
		case op.TableFill:
			return Signature{Params: Types(I32, i.Type, I32)}
		}
		return miscShapes[i.Sub].Signature
	}
	return plainShapes[i.Op].Signature
}
