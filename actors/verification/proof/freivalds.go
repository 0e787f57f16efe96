package proof

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
)

// FreivaldsI8 verifies products of int8 matrices (Freivalds 1977). Instead of comparing ab with c,
// it compares a(bx) with cx for a random vector x, which takes one multiplication per matrix
// element.
//
// The input is four little-endian uint32 values (rows, inner, columns and zero), followed by a
// (rows x inner) and b (inner x columns) as int8 values in row-major order. The output is c (rows x
// columns) as little-endian int32 values in row-major order. The matmul8 example uses this layout.
//
// The check computes modulo 2^64 with uniformly random 64-bit elements of x. A row with any wrong
// element passes with a probability of at most 2^-33, because the difference of two int32 values
// has at most 31 trailing zero bits. This holds if the worker did not know the seed when it
// returned its result.
type FreivaldsI8 struct{}

const (
	// limit on each matrix dimension, which keeps every element of the product within the range of
	// int32
	maxSide  = 1 << 16
	seedSize = 32
)

// product is a decoded claim that c is the matrix product of a and b.
type product struct {
	rows, inner, columns int
	a, b, c              []byte
}

func decodeProduct(input, output []byte) (product, error) {
	if len(input) < 16 {
		return product{}, fmt.Errorf("%w: input of %d bytes", ErrMalformed, len(input))
	}
	rows, inner := binary.LittleEndian.Uint32(input), binary.LittleEndian.Uint32(input[4:])
	columns, zero := binary.LittleEndian.Uint32(input[8:]), binary.LittleEndian.Uint32(input[12:])
	for _, side := range []uint32{rows, inner, columns} {
		if side == 0 || side > maxSide || zero != 0 {
			return product{}, fmt.Errorf("%w: header %d x %d x %d, %d", ErrMalformed, rows, inner, columns, zero)
		}
	}
	sizeA, sizeB, sizeC := uint64(rows)*uint64(inner), uint64(inner)*uint64(columns), 4*uint64(rows)*uint64(columns)
	if uint64(len(input)) != 16+sizeA+sizeB {
		return product{}, fmt.Errorf("%w: input of %d bytes, want %d", ErrMalformed, len(input), 16+sizeA+sizeB)
	}
	if uint64(len(output)) != sizeC {
		return product{}, fmt.Errorf("%w: output of %d bytes, want %d", ErrMalformed, len(output), sizeC)
	}
	return product{int(rows), int(inner), int(columns), input[16 : 16+sizeA], input[16+sizeA:], output}, nil
}

// Verify checks that the output is the product of the input matrices. It requires a seed of 32
// bytes.
func (FreivaldsI8) Verify(e Evidence) error {
	if len(e.Seed) != seedSize {
		return fmt.Errorf("%w: %d bytes, want %d", ErrSeed, len(e.Seed), seedSize)
	}
	p, err := decodeProduct(e.Input, e.Output)
	if err != nil {
		return err
	}
	rng := rand.NewChaCha8([seedSize]byte(e.Seed))
	x := make([]uint64, p.columns)
	for j := range x {
		x[j] = rng.Uint64()
	}
	bx := make([]uint64, p.inner)
	for k := range bx {
		bx[k] = dotI8(p.b[k*p.columns:(k+1)*p.columns], x)
	}
	for i := range p.rows {
		want := dotI8(p.a[i*p.inner:(i+1)*p.inner], bx)
		if got := dotI32(p.c[4*i*p.columns:4*(i+1)*p.columns], x); got != want {
			return fmt.Errorf("%w: row %d differs from the matrix product", ErrRefuted, i)
		}
	}
	return nil
}

func dotI8(row []byte, x []uint64) (sum uint64) {
	x = x[:len(row)]
	for i, v := range row {
		sum += uint64(int64(int8(v))) * x[i]
	}
	return sum
}

func dotI32(row []byte, x []uint64) (sum uint64) {
	for i, v := range x {
		sum += uint64(int64(int32(binary.LittleEndian.Uint32(row[4*i:])))) * v
	}
	return sum
}
