package challenge

import (
	"encoding/binary"
	"fmt"
	"strings"

	"github.com/shardy-network/orchestrator/actors/workload/wgsl"
)

// MinSide and MaxSide bound the side length of the matrices in a GPU challenge. The smallest
// product takes a software-emulated GPU a fraction of a second, and the largest takes a fast GPU
// about as long.
const (
	MinSide = 256
	MaxSide = 4096
)

// gpuKernelSource is the format string for the kernel of a GPU challenge. The kernel generates both
// matrices from the nonce and multiplies them in tiles of 4 x 4 elements. It hashes each element of
// the product and adds the hash to the sum of the element's row. A row's sum therefore cannot be
// found without computing the whole row, and a verifier can recompute a single row.
//
// The text is part of the module's hash and must not change.
const gpuKernelSource = `//! dispatch draw %[3]d 1 1
//! dispatch multiply %[4]d %[4]d 1
const SIDE: u32 = %[1]du;
const WORDS: u32 = %[2]du;
@group(0) @binding(0) var<storage, read> nonce: array<u32, 8>;
@group(0) @binding(1) var<storage, read_write> left: array<u32, %[5]d>;
@group(0) @binding(2) var<storage, read_write> right: array<u32, %[5]d>;
@group(0) @binding(3) var<storage, read_write> sums: array<atomic<u32>, %[1]d>;

fn mix(x: u32) -> u32 {
  let y = (x ^ (x >> 16u)) * 2146121005u;
  let z = (y ^ (y >> 15u)) * 2221713035u;
  return z ^ (z >> 16u);
}

@compute @workgroup_size(256)
fn draw(@builtin(global_invocation_id) at: vec3<u32>) {
  left[at.x] = mix(mix(mix(mix(at.x + nonce[0]) ^ nonce[1]) ^ nonce[2]) ^ nonce[3]);
  right[at.x] = mix(mix(mix(mix(at.x + nonce[4]) ^ nonce[5]) ^ nonce[6]) ^ nonce[7]);
}

@compute @workgroup_size(8, 8)
fn multiply(@builtin(global_invocation_id) id: vec3<u32>) {
%[6]s  for (var k = 0u; k < WORDS; k++) {
%[7]s  }
%[8]s}
`

// tile is the number of rows, and of columns, of the product that one shader invocation computes.
const tile = 4

// GPUKernel returns the kernel for matrices with the given side length, which must be a power of
// two from [MinSide] to [MaxSide]. The kernel's input is a nonce and its output is the sum of each
// row.
func GPUKernel(side int) (*wgsl.Kernel, error) {
	if side < MinSide || side > MaxSide || side&(side-1) != 0 {
		return nil, fmt.Errorf("%w: matrix side is %d, want a power of two from %d to %d", ErrSize, side, MinSide, MaxSide)
	}
	var declare, step, add string
	for i := range tile {
		step += fmt.Sprintf("    let a%d = left[(id.y * 4u + %du) * WORDS + k];\n    let b%d = right[(id.x * 4u + %du) * WORDS + k];\n", i, i, i, i)
	}
	for i := range tile {
		var row [tile]string
		for j := range tile {
			declare += fmt.Sprintf("  var c%d%d = 0i;\n", i, j)
			step += fmt.Sprintf("    c%d%d += dot4I8Packed(a%d, b%d);\n", i, j, i, j)
			row[j] = fmt.Sprintf("mix(u32(c%d%d) + (id.x * 4u + %du) * 2654435769u)", i, j, j)
		}
		add += fmt.Sprintf("  atomicAdd(&sums[id.y * 4u + %du], %s);\n", i, strings.Join(row[:], " + "))
	}
	return wgsl.Parse(fmt.Appendf(nil, gpuKernelSource, side, side/4, side*side/4/256, side/tile/8, side*side/4, declare, step, add))
}

// GPUWork returns the number of int8 multiplications and additions in a matrix product of the given
// side length.
func GPUWork(side int) uint64 { return 2 * uint64(side) * uint64(side) * uint64(side) }

// NextSide returns the side length for the next GPU challenge, given the side and duration of the
// last one. It is the largest size that the GPU is likely to finish within a second, or 0 if that
// is no larger than the last one. For the first challenge, pass a side of 0 to get [MinSide].
func NextSide(side int, elapsedUs uint64) int {
	if side == 0 {
		return MinSide
	}
	next, time := 0, 8*min(max(elapsedUs, 1), 1_000_000)
	for side *= 2; side <= MaxSide && time <= 1_000_000; side, time = 2*side, 8*time {
		next = side
	}
	return next
}

// RowsHold recomputes the given rows of the product and reports whether output has the correct sums
// for them.
func RowsHold(side int, nonce [NonceSize]byte, output []byte, rows []int) bool {
	if len(output) != 4*side {
		return false
	}
	key := make([]uint32, NonceSize/4)
	for i := range key {
		key[i] = binary.LittleEndian.Uint32(nonce[4*i:])
	}
	left, sums := make([]int8, len(rows)*side), make([]uint32, len(rows))
	for i, row := range rows {
		generateRow(left[i*side:][:side], row, key[:4])
	}
	column := make([]int8, side)
	for j := range side {
		generateRow(column, j, key[4:])
		for i := range rows {
			var c int32
			for k, a := range left[i*side:][:side] {
				c += int32(a) * int32(column[k])
			}
			sums[i] += mix(uint32(c) + uint32(j)*2654435769)
		}
	}
	for i, row := range rows {
		if binary.LittleEndian.Uint32(output[4*row:]) != sums[i] {
			return false
		}
	}
	return true
}

// generateRow fills row with the pseudo-random matrix row at index, as the kernel's first pass
// does.
func generateRow(row []int8, index int, key []uint32) {
	for k := 0; k < len(row); k += 4 {
		x := mix(uint32((index*len(row)+k)/4) + key[0])
		for _, word := range key[1:] {
			x = mix(x ^ word)
		}
		row[k], row[k+1], row[k+2], row[k+3] = int8(x), int8(x>>8), int8(x>>16), int8(x>>24)
	}
}

func mix(x uint32) uint32 {
	x = (x ^ x>>16) * 2146121005
	x = (x ^ x>>15) * 2221713035
	return x ^ x>>16
}

// GPUModule compiles the kernel as module validation would, and returns the module and its fuel
// cost.
func GPUModule(side int) (module []byte, fuel uint64, err error) {
	k, err := GPUKernel(side)
	if err != nil {
		return nil, 0, err
	}
	_, module, _ = k.Twin()
	return module, k.Cost(), nil
}
