// void sum_terms(const v4 *x, const f32 *w, u32 terms, const f32 *bias, f32 *to, u32 stride)
//
// sum_terms is the innermost loop of a product. It computes the sums for four pixels and a panel of eight channels; stride is in
// bytes. It is written in assembly because the C compiler groups the multiplications of several terms, which makes engines run out
// of registers. With the best C version, a network takes a quarter longer in Chromium and an eighth longer in wazero.
#define X 0
#define WEIGHTS 1
#define TERMS 2
#define BIAS 3
#define TO 4
#define STRIDE 5
#define A0 6
#define A1 7
#define B0 8
#define B1 9
#define C0 10
#define C1 11
#define D0 12
#define D1 13
#define W0 14
#define W1 15
#define PIXEL 16
	.altmacro

	.macro	load	from, at, to
	local.get	\from
	v128.load	\at
	local.set	\to
	.endm

	.macro	pixel	at, left, right
	local.get	\left
	local.get	X
	v128.load	\at
	local.tee	PIXEL
	local.get	W0
	f32x4.mul
	f32x4.add
	local.set	\left
	local.get	\right
	local.get	PIXEL
	local.get	W1
	f32x4.mul
	f32x4.add
	local.set	\right
	.endm

	.macro	term	n
	load	WEIGHTS, %(32*\n), W0
	load	WEIGHTS, %(32*\n+16), W1
	pixel	%(64*\n), A0, A1
	pixel	%(64*\n+16), B0, B1
	pixel	%(64*\n+32), C0, C1
	pixel	%(64*\n+48), D0, D1
	.endm

	.macro	add	to, number
	local.get	\to
	i32.const	\number
	i32.add
	local.set	\to
	.endm

	.macro	begin	at, a, b, c, d
	local.get	BIAS
	v128.load	\at
	local.tee	\a
	local.tee	\b
	local.tee	\c
	local.set	\d
	.endm

	.macro	end	left, right
	local.get	TO
	local.get	\left
	v128.store	0
	local.get	TO
	local.get	\right
	v128.store	16
	local.get	TO
	local.get	STRIDE
	i32.add
	local.set	TO
	.endm

	.section	.text.sum_terms,"",@
	.globl	sum_terms
	.type	sum_terms,@function
sum_terms:
	.functype	sum_terms (i32, i32, i32, i32, i32, i32) -> ()
	.local	v128, v128, v128, v128, v128, v128, v128, v128, v128, v128, v128
	begin	0, A0, B0, C0, D0
	begin	16, A1, B1, C1, D1
	block	// four terms per iteration
	add	TERMS, -4
	local.get	TERMS
	i32.const	0
	i32.lt_s
	br_if	0
	loop
	load	X, 240, PIXEL	// load the last first, so that wazero can omit the bounds checks of the others
	load	WEIGHTS, 112, W1
	term	0
	term	1
	term	2
	term	3
	add	X, 256
	add	WEIGHTS, 128
	add	TERMS, -4
	local.get	TERMS
	i32.const	0
	i32.ge_s
	br_if	0
	end_loop
	end_block
	block	// the remaining terms
	add	TERMS, 4
	local.get	TERMS
	i32.eqz
	br_if	0
	loop
	term	0
	add	X, 64
	add	WEIGHTS, 32
	add	TERMS, -1
	local.get	TERMS
	br_if	0
	end_loop
	end_block
	end	A0, A1
	end	B0, B1
	end	C0, C1
	end	D0, D1
	end_function
