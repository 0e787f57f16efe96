// This file multiplies matrices of float32 and float64 with WebAssembly SIMD.
//
// Each element of the result starts at zero and adds its products in the order of their index, rounding after every
// multiplication and addition. A vector's lanes are different elements, never parts of one sum. The result therefore
// has the same bits as that of NumPy's scalar loops, for every shape, layout and block size.
//
// Admission canonicalises NaNs wherever a computed or scalar float is stored, and checks the fuel in each iteration of
// a loop. So elements are copied as integers, sums stay in registers, and the inner loop is unrolled.
#include <stdint.h>
#include <stdlib.h>

extern "C" {
#include "../matrix_product.h"
}

#pragma clang fp contract(off)

namespace {

// A tile is the part of the result that is kept in registers, of which x86-64 has 16.
constexpr long tile_rows = 4;
constexpr long tile_vectors = 2;

// With more steps, an iteration would exceed admission's maxRegionCost, and each step would be charged separately.
constexpr long unrolled_steps = 3;

// The packed rows of a are meant to stay in the first-level cache, and the packed block of b in the second.
constexpr long block_depth = 256;
constexpr long block_tiles = 64;

enum class Mode { set, add, subtract };

long min(long a, long b) { return a < b ? a : b; }

// from returns the part of m that starts at an element.
Matrix from(Matrix m, long row, long column) {
  m.data += row * m.row_stride + column * m.column_stride;
  return m;
}

// Bits is the unsigned integer of the same size as Float.
template <typename Float, typename Bits> struct Product {
  typedef Float Vector __attribute__((vector_size(16), may_alias));
  typedef Bits BitsVector __attribute__((vector_size(16), may_alias));
  typedef Bits Element __attribute__((may_alias));

  static constexpr long tile_columns = tile_vectors * sizeof(Vector) / sizeof(Float);
  static constexpr long block_columns = block_tiles * tile_columns;

  struct Tile {
    Vector sums[tile_rows][tile_vectors];
  };

  static Element &at(Matrix m, long row, long column) { return *(Element *)from(m, row, column).data; }

  // pack_rows copies the rows of one tile, with each element in all lanes. Missing rows repeat the last one.
  static void pack_rows(Vector *packed, Matrix a, long rows, long depth) {
    for (long k = 0; k < depth; k++) {
#pragma unroll
      for (long i = 0; i < tile_rows; i++) *packed++ = (Vector)(BitsVector{} + at(a, min(i, rows - 1), k));
    }
  }

  // pack_columns copies a block tile by tile. Missing columns repeat the last one.
  static void pack_columns(Element *packed, Matrix b, long depth, long columns, bool negate) {
    Bits sign = Bits(negate) << (8 * sizeof(Bits) - 1);
    for (long first = 0; first < columns; first += tile_columns) {
      for (long k = 0; k < depth; k++) {
#pragma unroll
        for (long j = 0; j < tile_columns; j++) *packed++ = at(b, k, min(first + j, columns - 1)) ^ sign;
      }
    }
  }

  // Engines that check bounds in software omit a check if a larger constant offset from the same address has passed.
  // check_bounds therefore reads the end of a range first, and hides its address from the loop optimiser, which would
  // replace the constant offsets with additions.
  template <long count> static const Vector *check_bounds(const Vector *start) {
    __asm__("" : "+r"(start));
    __asm__ volatile("local.get %0\n i32.load8_u %1\n drop" : : "r"(start), "i"(count * sizeof(Vector) - 1) : "memory");
    return start;
  }

  // accumulate adds depth products to each sum. It may read up to unrolled_steps beyond the ends of a and b.
  __attribute__((noinline)) static void accumulate(Tile *stored, const Vector *a, const Vector *b, long depth) {
    Tile tile = *stored;
    for (;; depth -= unrolled_steps) {
      a = check_bounds<unrolled_steps * tile_rows>(a);
      b = check_bounds<unrolled_steps * tile_vectors>(b);
#pragma unroll
      for (long k = 1; k <= unrolled_steps; k++) {
#pragma unroll
        for (long i = 0; i < tile_rows; i++) {
#pragma unroll
          for (long j = 0; j < tile_vectors; j++) tile.sums[i][j] += a[i] * b[j];
        }
        a += tile_rows;
        b += tile_vectors;
        // Without a branch after each step, compilers load the operands of all steps first and run out of registers.
        if (k == depth) {
          *stored = tile;
          return;
        }
      }
    }
  }

  static void copy_tile(Matrix to, Matrix source, long rows, long columns) {
    bool contiguous = to.column_stride == sizeof(Float) && source.column_stride == sizeof(Float);
    for (long i = 0; i < rows; i++) {
      if (contiguous && columns == tile_columns) {
        __builtin_memcpy_inline(&at(to, i, 0), &at(source, i, 0), tile_columns * sizeof(Float));
        continue;
      }
      for (long j = 0; j < columns; j++) at(to, i, j) = at(source, i, j);
    }
  }

  // update_tile continues the sums in c if resume is set, and otherwise starts them.
  static void update_tile(const Vector *a, const Vector *b, Matrix c, long rows, long depth, long columns,
                          bool resume) {
    Tile tile;
    __builtin_memset_inline(&tile, 0, sizeof(tile));
    Matrix sums = {.data = (char *)&tile, .row_stride = sizeof(tile.sums[0]), .column_stride = sizeof(Float)};
    if (resume) copy_tile(sums, c, rows, columns);
    accumulate(&tile, a, b, depth);
    copy_tile(c, sums, rows, columns);
  }

  static void update_block(Vector *buffer, Matrix a, Matrix b, Matrix c, long rows, long depth, long columns,
                           bool resume, bool negate) {
    Vector *packed_a = buffer;
    Vector *packed_b = buffer + depth * tile_rows;
    pack_columns((Element *)packed_b, b, depth, columns, negate);
    for (long i = 0; i < rows; i += tile_rows) {
      long height = min(tile_rows, rows - i);
      pack_rows(packed_a, from(a, i, 0), height, depth);
      for (long j = 0; j < columns; j += tile_columns) {
        const Vector *tile_b = packed_b + j / tile_columns * depth * tile_vectors;
        update_tile(packed_a, tile_b, from(c, i, j), height, depth, min(tile_columns, columns - j), resume);
      }
    }
  }

  static bool multiply(Mode mode, Matrix a, Matrix b, Matrix c, long rows, long depth, long columns) {
    // Packing pays only if each element is used several times.
    if (rows < 3 || columns < 3 || depth < 4) return false;
    long tiles = min(block_tiles, columns / tile_columns + 1);
    long steps = min(block_depth, depth) + unrolled_steps;
    Vector *buffer = (Vector *)malloc(steps * (tile_rows + tiles * tile_vectors) * sizeof(Vector));
    if (!buffer) return false;
    for (long j = 0; j < columns; j += block_columns) {
      for (long k = 0; k < depth; k += block_depth) {
        update_block(buffer, from(a, 0, k), from(b, k, j), from(c, 0, j), rows, min(block_depth, depth - k),
                     min(block_columns, columns - j), k > 0 || mode != Mode::set, mode == Mode::subtract);
      }
    }
    free(buffer);
    return true;
  }
};

} // namespace

bool matrix_product(int item_size, Matrix a, Matrix b, Matrix c, long rows, long depth, long columns) {
  if (item_size == sizeof(float)) return Product<float, uint32_t>::multiply(Mode::set, a, b, c, rows, depth, columns);
  return Product<double, uint64_t>::multiply(Mode::set, a, b, c, rows, depth, columns);
}

bool add_matrix_product(bool subtract, Matrix a, Matrix b, Matrix c, long rows, long depth, long columns) {
  return Product<double, uint64_t>::multiply(subtract ? Mode::subtract : Mode::add, a, b, c, rows, depth, columns);
}
