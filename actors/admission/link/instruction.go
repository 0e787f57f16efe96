package link

import (
	"github.com/shardy-network/orchestrator/actors/admission/internal/feature"
	"github.com/shardy-network/orchestrator/actors/admission/wasm"
)

// Opcodes.
const (
	unreachable  = 0x00
	block        = 0x02
	loop         = 0x03
	ifs          = 0x04
	end          = 0x0b
	br           = 0x0c
	ret          = 0x0f
	call         = 0x10
	callIndirect = 0x11
	drop         = 0x1a
	localGet     = 0x20
	localSet     = 0x21
	globalGet    = 0x23
	globalSet    = 0x24
	tableSet     = 0x26
	i32Load      = 0x28
	i32Store     = 0x36
	i64Store     = 0x37
	f32Store     = 0x38
	f64Store     = 0x39
	memorySize   = 0x3f
	memoryGrow   = 0x40
	i32Const     = 0x41
	i64Const     = 0x42
	f32Const     = 0x43
	f64Const     = 0x44
	i32GtU       = 0x4b
	i32Add       = 0x6a
	i32Sub       = 0x6b
	i32Shl       = 0x74
	i64Or        = 0x84
	i64ExtendU   = 0xad
	refFunc      = 0xd2
	misc         = 0xfc // prefix of memoryInit, dataDrop and others
	memoryInit   = 8
	dataDrop     = 9
	memoryCopy   = 10
	memoryFill   = 11
	tableSize    = 16
	vector       = 0xfd // prefix of v128Store and v128Const
	v128Store    = 11
	v128Const    = 12
	empty        = 0x40 // type of a block without a result
)

// instruction is a decoded instruction that occupies the bytes from offset at up to next.
type instruction struct {
	op       byte
	arg      uint32 // function index for call and ref.func, type index for call_indirect, second opcode after 0xfc
	at, next int
}

// instruction decodes one WebAssembly 2.0 instruction. It does not validate operands that are
// merely copied, because the linked module is linted afterwards.
func (r *reader) instruction() instruction {
	i := instruction{at: r.at}
	i.op = r.byte()
	switch op := i.op; {
	case op <= 0x01, op == 0x05, op == end, op == ret, op == drop, op == 0x1b, op == 0xd1, op >= 0x45 && op <= 0xc4:
	case op >= block && op <= ifs, op == i32Const, op == i64Const:
		r.signed()
	case op == 0x0e:
		for range uint64(r.u32()) + 1 {
			r.u32()
		}
	case op == call, op == refFunc:
		i.arg = r.u32()
	case op == callIndirect:
		i.arg = r.u32()
		r.u32()
	case op == 0x1c:
		r.readBytes(r.u32())
	case op == br, op == 0x0d, op >= localGet && op <= tableSet:
		i.arg = r.u32()
	case op >= i32Load && op <= 0x3e:
		r.u32()
		r.u32()
	case op == memorySize, op == memoryGrow, op == 0xd0:
		r.byte()
	case op == f32Const:
		r.readBytes(4)
	case op == f64Const:
		r.readBytes(8)
	case op == misc:
		i.arg = r.misc()
	case op == vector:
		r.vector()
	case op == 0xfe:
		fail(wasm.ErrThreads, "the program uses an atomic instruction: %s", feature.Threads)
	default:
		fail(wasm.ErrUnsupported, "%s", feature.Opcode(op))
	}
	i.next = r.at
	return i
}

func (r *reader) misc() uint32 {
	sub := r.u32()
	switch sub {
	case 0, 1, 2, 3, 4, 5, 6, 7:
	case 9, 11, 13, 15, 16, 17:
		r.u32()
	case 8, 10, 12, 14:
		r.u32()
		r.u32()
	default:
		fail(wasm.ErrUnsupported, "%s", feature.Misc(sub))
	}
	return sub
}

func (r *reader) vector() {
	switch sub := r.u32(); {
	case sub <= 11, sub == 92, sub == 93:
		r.u32()
		r.u32()
	case sub <= 13:
		r.readBytes(16)
	case sub >= 21 && sub <= 34:
		r.byte()
	case sub >= 84 && sub <= 91:
		r.u32()
		r.u32()
		r.byte()
	case feature.IsRelaxed(sub):
		fail(wasm.ErrRelaxedSIMD, "%s", feature.RelaxedSIMD)
	case sub > 255:
		fail(wasm.ErrUnsupported, "%s", feature.Vector(sub))
	}
}
