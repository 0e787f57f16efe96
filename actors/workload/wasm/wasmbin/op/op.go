// Package op names the opcodes of WebAssembly that admission reads or writes.
//
// This package is not offered to other programs, and may change in any release.
package op

// These are the first bytes of instructions.
const (
	Unreachable  = 0x00
	Nop          = 0x01
	Block        = 0x02
	Loop         = 0x03
	If           = 0x04
	Else         = 0x05
	Try          = 0x06
	Catch        = 0x07
	Throw        = 0x08
	Rethrow      = 0x09
	ThrowRef     = 0x0a
	End          = 0x0b
	Br           = 0x0c
	BrIf         = 0x0d
	BrTable      = 0x0e
	Return       = 0x0f
	Call         = 0x10
	CallIndirect = 0x11
	Delegate     = 0x18
	CatchAll     = 0x19
	Drop         = 0x1a
	Select       = 0x1b
	SelectTyped  = 0x1c
	TryTable     = 0x1f
	LocalGet     = 0x20
	LocalSet     = 0x21
	LocalTee     = 0x22
	GlobalGet    = 0x23
	GlobalSet    = 0x24
	TableGet     = 0x25
	TableSet     = 0x26
	I32Load      = 0x28
	I64Load      = 0x29
	F32Load      = 0x2a
	F64Load      = 0x2b
	I32Load8U    = 0x2d
	I32Load16U   = 0x2f
	I64Load8U    = 0x31
	I64Load16U   = 0x33
	I64Load32U   = 0x35
	I32Store     = 0x36
	I64Store     = 0x37
	F32Store     = 0x38
	F64Store     = 0x39
	I32Store8    = 0x3a
	I32Store16   = 0x3b
	I64Store8    = 0x3c
	I64Store16   = 0x3d
	I64Store32   = 0x3e
	MemorySize   = 0x3f
	MemoryGrow   = 0x40
	I32Const     = 0x41
	I64Const     = 0x42
	F32Const     = 0x43
	F64Const     = 0x44
	I32IsZero    = 0x45
	I32Equal     = 0x46
	I32NotEqual  = 0x47
	I32LessS     = 0x48
	I32LessU     = 0x49
	I32GreaterS  = 0x4a
	I32GreaterU  = 0x4b
	I32AtMostS   = 0x4c
	I32AtLeastS  = 0x4e
	I64IsZero    = 0x50
	I64Equal     = 0x51
	I64NotEqual  = 0x52
	I64LessS     = 0x53
	I64LessU     = 0x54
	I64AtLeastS  = 0x59
	F32Equal     = 0x5b
	F64Equal     = 0x61
	I32Clz       = 0x67
	I32Ctz       = 0x68
	I32Popcnt    = 0x69
	I32Add       = 0x6a
	I32Sub       = 0x6b
	I32Mul       = 0x6c
	I32DivS      = 0x6d
	I32RemS      = 0x6f
	I32RemU      = 0x70
	I32And       = 0x71
	I32Or        = 0x72
	I32Xor       = 0x73
	I32Shl       = 0x74
	I32ShrS      = 0x75
	I64Popcnt    = 0x7b
	I64Add       = 0x7c
	I64Sub       = 0x7d
	I64Mul       = 0x7e
	I64RemS      = 0x81
	I64RemU      = 0x82
	I64And       = 0x83
	I64Or        = 0x84
	I64Xor       = 0x85
	I64Shl       = 0x86
	I64ShrU      = 0x88
	F32Copysign  = 0x98
	F64Copysign  = 0xa6
	I32Wrap      = 0xa7
	I64ExtendS   = 0xac
	I64ExtendU   = 0xad
	F64Promote   = 0xbb
	I32Reinterp  = 0xbc
	I64Reinterp  = 0xbd
	F32Reinterp  = 0xbe
	F64Reinterp  = 0xbf
	RefNull      = 0xd0
	RefIsNull    = 0xd1
	RefFunc      = 0xd2
	Misc         = 0xfc
	Vector       = 0xfd
	Atomic       = 0xfe
)

// These opcodes follow the prefix Misc.
const (
	MemoryInit = 8
	DataDrop   = 9
	MemoryCopy = 10
	MemoryFill = 11
	TableInit  = 12
	ElemDrop   = 13
	TableCopy  = 14
	TableGrow  = 15
	TableSize  = 16
	TableFill  = 17
)

// These opcodes follow the prefix Vector.
const (
	VecLoad       = 0x00
	VecStore      = 0x0b
	VecConst      = 0x0c
	VecShuffle    = 0x0d
	VecF32Splat   = 0x13
	VecF64Splat   = 0x14
	VecF32Replace = 0x20
	VecF64Replace = 0x22
	VecF32Equal   = 0x41
	VecF64Equal   = 0x47
	VecBitselect  = 0x52
	VecF32Demote  = 0x5e
	VecF64Promote = 0x5f
	VecLast       = 0xff
)

// These opcodes follow the prefix Atomic.
const (
	AtomicFence = 0x03
	AtomicLoad  = 0x10 // the first access
)

// Void is the type of a block that has neither parameters nor results.
const Void = 0x40
