// General steps that read weights in the type that the model's file has; see plan/stored.go.
#include "tensor.h"

static inline f32 from_float16(u32 half) {
  u32 size = half & 0x7fff;
  union { u32 bits; f32 real; } x = {(size << 13) + (size < 0x7c00 ? 112 << 23 : 224 << 23)};
  if (size < 0x400) x.real = (i32)size * 0x1p-24f; // zero or subnormal
  x.bits |= (half & 0x8000) << 16;
  return x.real;
}

static KERNEL void convert_row(f32 *y, const u8 *x, u32 n, u32 type) {
  switch (type) {
  case FLOAT16: for (u32 i = 0; i < n; i++) y[i] = from_float16(((const unsigned short *)x)[i]); break;
  case INT8: for (u32 i = 0; i < n; i++) y[i] = (signed char)x[i]; break;
  case UINT8: for (u32 i = 0; i < n; i++) y[i] = x[i]; break;
  default: __builtin_memmove(y, x, 4 * n);
  }
}

// select_rows copies the selected rows that lie in one range of a table. The inputs are the table's shape,
// the indices, and the result if an earlier range has created it. The parameters are the type, and the
// range's first row, number of rows and address.
static KERNEL void select_rows(const Call *c) {
  const Tensor *shape = input(c, 0), *indices = input(c, 1), *y = input(c, 2);
  u32 type = parameter(c, 0), first = parameter(c, 1), rows = parameter(c, 2), rank = 0, dims[2 * MAX_RANK];
  if (elements(shape) > MAX_RANK) fail("the table has %d axes, but at most %d are supported", elements(shape), MAX_RANK);
  for (u32 a = 0; a < indices->rank; a++) dims[rank++] = indices->dims[a];
  for (u32 a = 1; a < elements(shape); a++) dims[rank++] = get_integer(shape, a);
  if (!y) {
    // The missing rows may be passed to the next stage, and must not repeat an earlier sample.
    y = output(c, 0, rank, dims);
    __builtin_memset(element(y, 0), 0, 4 * elements(y));
  }
  u32 size = get_integer(shape, 0), columns = product(dims, indices->rank, rank);
  u32 row_bytes = columns * (type == FLOAT32 ? 4 : type == FLOAT16 ? 2 : 1);
  const u8 *range = (const u8 *)from(parameter(c, 3), (times(rows, row_bytes) + 3) / 4);
  for (u32 i = 0, n = elements(indices); i < n; i++) {
    u32 row = checked_index(get_integer(indices, i), size) - first;
    if (row < rows) convert_row(element(y, i * columns), range + row * row_bytes, columns, type);
  }
}

typedef u8 Bytes4 __attribute__((vector_size(4)));

// dequantize_panels converts the panels of a product's weights from bytes to float32. The parameters
// are the type, the numbers of panels and terms, and the addresses of the bytes, the zero points and
// scales of the columns, and the result.
static KERNEL void dequantize_panels(const Call *c) {
  u32 panels = parameter(c, 1), terms = parameter(c, 2);
  u64 columns = times(panels, 8), n = times(columns, terms);
  const Bytes4 *x = (const Bytes4 *)from(parameter(c, 3), n / 4);
  const f32 *zeros = from(parameter(c, 4), columns), *scales = from(parameter(c, 5), columns);
  f32 *y = into(parameter(c, 6), n);
  i32 flip = parameter(c, 0) == INT8 ? 128 : 0; // Flipping the sign bit adds 128 to a signed byte.
  for (; panels; panels--, zeros += 8, scales += 8) {
    v4 zero[2] = {LOAD(zeros) + (f32)flip, LOAD(zeros + 4) + (f32)flip}, scale[2] = {LOAD(scales), LOAD(scales + 4)};
    for (u32 k = terms; k; k--, x += 2, y += 8) FULLY for (int half = 1; half >= 0; half--) {
      m4 bytes = __builtin_convertvector(x[half], m4) ^ flip;
      STORE(y + 4 * half, (__builtin_convertvector(bytes, v4) - zero[half]) * scale[half]);
    }
  }
}

void stored_weights(const Call *c) {
  switch (c->op & 255) {
  case 0: select_rows(c); break;
  case 1: dequantize_panels(c); break;
  default: __builtin_trap();
  }
}
