// void sum_floats(const Tiles *t), sum_integers(const Tiles *t)
//
// These are the innermost loops of a product; products.h describes Tiles. They are written in
// assembly because the order of their instructions decides whether the eight sums stay in registers:
//
//   - wasmtime delays arithmetic until its result is needed, but does not delay loads. In an
//     unrolled loop it would load the operands of all terms first, and spill them. A branch after
//     each term needs the sums, and so prevents that, although it is never taken.
//   - wazero checks the bounds of a load unless it has checked a higher offset from the same
//     pointer, so each iteration starts by reading its last bytes.
//   - wazero spills pointers inside the loop if many are live, so the fields of Tiles are read
//     where they are needed.

// The offsets of the fields of Tiles.
#define PACKED 0
#define WEIGHTS 4
#define TERMS 8
#define GAP 12
#define WIDTH 16
#define RESUME 20
#define BIAS 24
#define ROW_A 28
#define ROW_B 32
#define ROW_C 36
#define ROW_D 40

// The local variables.
#define TILES 0
#define COLUMN 1 // in bytes
#define X 2
#define W 3
#define LEFT 4
#define NEVER 5
#define TO 6
#define A0 7
#define A1 8
#define B0 9
#define B1 10
#define C0 11
#define C1 12
#define D0 13
#define D1 14
#define W0 15
#define W1 16
#define INPUT 17
	.altmacro

	.macro	field	at
	local.get	TILES
	i32.load	\at
	.endm

	.macro	load	from, at, to
	local.get	\from
	v128.load	\at
	local.set	\to
	.endm

	.macro	touch	from, at
	local.get	\from
	i32.load8_u	\at
	drop
	.endm

	.macro	advance	pointer, bytes
	local.get	\pointer
	i32.const	\bytes
	i32.add
	local.set	\pointer
	.endm

	// The order of the factors saves wazero a copy in the last row, which can overwrite W0.
	.macro	row	times, plus, at, left, right
	local.get	\left
	local.get	W0
	local.get	X
	v128.load	\at
	local.tee	INPUT
	\times
	\plus
	local.set	\left
	local.get	\right
	local.get	INPUT
	local.get	W1
	\times
	\plus
	local.set	\right
	.endm

	.macro	term	times, plus, n
	load	W, %(32*\n), W0
	load	W, %(32*\n+16), W1
	row	\times, \plus, %(64*\n), A0, A1
	row	\times, \plus, %(64*\n+16), B0, B1
	row	\times, \plus, %(64*\n+32), C0, C1
	row	\times, \plus, %(64*\n+48), D0, D1
	.endm

	.macro	locate	row
	field	\row
	local.get	COLUMN
	i32.add
	local.set	TO
	.endm

	.macro	fetch	row, left, right
	locate	\row
	load	TO, 16, \right
	load	TO, 0, \left
	.endm

	.macro	store	plus, at, sum, bias
	local.get	TO
	local.get	\sum
	local.get	\bias
	\plus
	v128.store	\at
	.endm

	.macro	finish	plus, row, left, right
	locate	\row
	store	\plus, 16, \right, W1
	store	\plus, 0, \left, W0
	.endm

	.macro	at_least	terms
	local.get	LEFT
	i32.const	\terms
	i32.ge_u
	.endm

	// This loop adds count terms at a time, for as long as that many are left.
	.macro	add_terms	times, plus, count
	at_least	\count
	if
	loop
	touch	X, %(64*\count-1)
	touch	W, %(32*\count-1)
	.irp	k, 0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15
	.ifgt	\count-\k
	.if	\k
	local.get	NEVER
	br_if	2
	.endif
	term	\times, \plus, \k
	.endif
	.endr
	advance	X, %(64*\count)
	advance	W, %(32*\count)
	advance	LEFT, -\count
	at_least	\count
	br_if	0
	end_loop
	end_if
	.endm

	.macro	function	name, times, plus
	.section	.text.\name,"",@
	.globl	\name
	.type	\name,@function
\name:
	.functype	\name (i32) -> ()
	.local	i32, i32, i32, i32, i32, i32, v128, v128, v128, v128, v128, v128, v128, v128, v128, v128, v128
	field	TERMS
	i32.const	31
	i32.shr_u
	local.set	NEVER
	field	WEIGHTS
	local.set	W
	loop	// over the panels
	touch	TILES, %(ROW_D+3)
	field	RESUME
	if
	fetch	ROW_A, A0, A1
	fetch	ROW_B, B0, B1
	fetch	ROW_C, C0, C1
	fetch	ROW_D, D0, D1
	else
	v128.const	0, 0, 0, 0
	.irp	sum, A0, A1, B0, B1, C0, C1, D0
	local.tee	\sum
	.endr
	local.set	D1
	end_if
	field	PACKED
	local.set	X
	field	TERMS
	local.set	LEFT
	block
	add_terms	\times, \plus, 16
	add_terms	\times, \plus, 4
	add_terms	\times, \plus, 1
	end_block
	fetch	BIAS, W0, W1
	finish	\plus, ROW_A, A0, A1
	finish	\plus, ROW_B, B0, B1
	finish	\plus, ROW_C, C0, C1
	finish	\plus, ROW_D, D0, D1
	local.get	W
	field	GAP
	i32.add
	local.set	W
	advance	COLUMN, 32
	local.get	COLUMN
	field	WIDTH
	i32.lt_u
	br_if	0
	end_loop
	end_function
	.endm

	function	sum_floats, f32x4.mul, f32x4.add
	function	sum_integers, i32x4.dot_i16x8_s, i32x4.add
