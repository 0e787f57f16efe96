// The operands of general steps: their memory, their elements, and the report of a failure.
#include "tensor.h"

// An operand with one of these ranks is omitted, or is described by the Tensor at its address.
enum { OMITTED = ~0u, VARIABLE = ~1u };

static u32 sample, node;
// The free part of the heap, in words. Tensors grow upwards and last for one sample; scratch memory
// grows downwards and lasts for one step.
static u32 heap_low, heap_high;

void begin_sample(u32 number) { sample = number, heap_low = HEAD->heap; }

static char *format(char *to, const char *text, i64 a, i64 b) {
  for (; *text; text++) {
    if (*text != '%') {
      *to++ = *text;
      continue;
    }
    char digits[20];
    u32 n = 0;
    u64 rest = a < 0 ? -(u64)a : (u64)a;
    if (a < 0) *to++ = '-';
    do digits[n++] = '0' + rest % 10; while (rest /= 10);
    while (n) *to++ = digits[--n];
    a = b, text++;
  }
  return to;
}

KERNEL _Noreturn void fail_with(const char *message, i64 a, i64 b) {
  char line[400], *end = format(format(line, "sample %d, node %d: ", sample, node), message, a, b);
  *end++ = '\n';
  write_all(2, line, end - line);
  proc_exit(1);
}

static u32 heap_words(u64 bytes) {
  u64 words = (bytes + 7) / 8 * 2;
  if (words > heap_high - heap_low)
    fail("the tensors whose shape depends on the sample need more than the %d MiB reserved for them", (HEAD->total - HEAD->heap) >> 18);
  return words;
}

KERNEL void *scratch(u64 bytes) { return NUMBERS + (heap_high -= heap_words(bytes)); }

KERNEL u32 product(const u32 *dims, u32 from, u32 to) {
  u64 n = 1;
  for (u32 a = from; a < to; a++) if (!dims[a]) return 0;
  for (u32 a = from; a < to; a++) if ((n *= dims[a]) > MAX_ELEMENTS) fail("a tensor has more than %d elements", MAX_ELEMENTS);
  return n;
}

KERNEL const Tensor *input(const Call *c, u32 i) {
  const Tensor *t = c->operands + i;
  if (i >= c->inputs || t->rank == OMITTED) return 0;
  return t->rank == VARIABLE ? (const Tensor *)(NUMBERS + t->at) : t;
}

i32 parameter(const Call *c, u32 i) { return ((const i32 *)(c->operands + c->inputs + c->outputs))[i]; }

// describe sets the shape of a variable output.
static Tensor *describe(const Tensor *operand, u32 rank, const u32 *dims) {
  if (rank > MAX_RANK) fail("the result has %d axes, but at most %d are supported", rank, MAX_RANK);
  Tensor *t = (Tensor *)into(operand->at, sizeof *t / 4);
  t->type = operand->type, t->rank = rank;
  for (u32 a = 0; a < rank; a++) t->dims[a] = dims[a];
  return t;
}

KERNEL const Tensor *output(const Call *c, u32 i, u32 rank, const u32 *dims) {
  const Tensor *operand = c->operands + c->inputs + i;
  if (operand->rank == VARIABLE) {
    Tensor *t = describe(operand, rank, dims);
    t->at = heap_low, heap_low += heap_words((u64)elements(t) * width(t));
    return t;
  }
  if (rank != operand->rank) fail("the result has %d axes, but %d were planned", rank, operand->rank);
  for (u32 a = 0; a < rank; a++)
    if (dims[a] != operand->dims[a]) fail("an axis of the result has size %d, but %d was planned", dims[a], operand->dims[a]);
  into(operand->at, elements(operand) * (width(operand) / 4));
  return operand;
}

KERNEL void output_view(const Call *c, u32 i, const Tensor *x, u32 rank, const u32 *dims) {
  const Tensor *operand = c->operands + c->inputs + i;
  u32 n = product(dims, 0, rank);
  if (n != elements(x)) fail("%d elements cannot be reshaped to a shape of %d elements", elements(x), n);
  // The working memory below the heap is reused by later steps, so it cannot be shared.
  if (operand->rank == VARIABLE && x->at >= HEAD->heap) describe(operand, rank, dims)->at = x->at;
  else copy_elements(output(c, i, rank, dims), 0, x, 0, n);
}

f64 get_real(const Tensor *t, u32 i) {
  const void *p = element(t, i);
  if (!is_wide(t->type)) return *(const f32 *)p;
  return t->type == FLOAT64 ? *(const f64 *)p : t->type == UINT64 ? (f64)*(const u64 *)p : (f64)*(const i64 *)p;
}

// truncated converts x to an integer. ONNX leaves the result undefined if it is out of range; this
// is the one that onnxruntime gives on x86.
static i64 truncated(f64 x, u32 type) {
  if (type == UINT64 && x >= 0x1p63 && x < 0x1p64) return (u64)x;
  if (type == INT64 || type == UINT64 || type == UINT32) return x >= -0x1p63 && x < 0x1p63 ? (i64)x : -__INT64_MAX__ - 1;
  return x >= -0x1p31 && x < 0x1p31 ? (i64)x : -__INT32_MAX__ - 1;
}

i64 get_integer(const Tensor *t, u32 i) {
  return is_wide(t->type) && t->type != FLOAT64 ? *(const i64 *)element(t, i) : truncated(get_real(t, i), INT64);
}

KERNEL i64 single_integer(const Tensor *t) {
  if (elements(t) != 1) fail("an input has %d values, but must have one", elements(t));
  return get_integer(t, 0);
}

static f64 round_to_float16(f64 x) {
  f64 size = __builtin_fabs(x);
  if (!(size < 65520)) return x * __builtin_inf();
  union { f64 real; u64 bits; } unit = {size < 0x1p-14 ? 0x1p-14 : size};
  unit.bits = (unit.bits & 0x7ffull << 52) - (10ull << 52); // the spacing of float16 values near x
  return __builtin_rint(x / unit.real) * unit.real;
}

KERNEL void set_real(const Tensor *t, u32 i, f64 x) {
  void *p = element(t, i);
  switch (t->type) {
  case FLOAT32: *(f32 *)p = x; break;
  case FLOAT64: *(f64 *)p = x; break;
  case FLOAT16: *(f32 *)p = round_to_float16(x); break;
  case BOOL: *(f32 *)p = x != 0; break;
  default: set_integer(t, i, truncated(x, t->type));
  }
}

KERNEL void set_integer(const Tensor *t, u32 i, i64 x) {
  void *p = element(t, i);
  switch (t->type) {
  case FLOAT32: *(f32 *)p = x; break;
  case FLOAT64: *(f64 *)p = x; break;
  case FLOAT16: *(f32 *)p = round_to_float16(x); break;
  case BOOL: *(f32 *)p = x != 0; break;
  case UINT8: *(f32 *)p = (u8)x; break;
  case INT8: *(f32 *)p = (signed char)x; break;
  case UINT16: *(f32 *)p = (unsigned short)x; break;
  case INT16: *(f32 *)p = (short)x; break;
  case INT32: *(i64 *)p = (i32)x; break;
  case UINT32: *(i64 *)p = (u32)x; break;
  default: *(i64 *)p = x;
  }
}

KERNEL u32 checked_axis(i64 axis, u32 rank) {
  if (axis < -(i64)rank || axis >= rank) fail("axis %d is out of range for %d axes", axis, rank);
  return axis < 0 ? axis + rank : axis;
}

u32 checked_index(i64 index, u32 size) {
  if (index < -(i64)size || index >= size) fail("index %d is out of range for an axis of size %d", index, size);
  return index < 0 ? index + size : index;
}

KERNEL void row_major(i32 *strides, const Tensor *t) {
  for (u32 a = t->rank, n = 1; a--; n *= t->dims[a]) strides[a] = n;
}

KERNEL Walk broadcast_walk(const Tensor *x, const Tensor *y, const Tensor *z) {
  const Tensor *all[3] = {x, y, z};
  Walk w = {0};
  for (int k = 0; k < 3; k++) if (all[k] && all[k]->rank > w.rank) w.rank = all[k]->rank;
  for (u32 a = 0; a < w.rank; a++) w.dims[a] = 1;
  ONCE for (int k = 0; k < 3 && all[k]; k++) for (u32 a = all[k]->rank, n = 1; a--; n *= all[k]->dims[a]) {
    u32 size = all[k]->dims[a], to = w.rank - all[k]->rank + a;
    if (size == 1) continue;
    if (w.dims[to] != 1 && w.dims[to] != size) fail("axes of sizes %d and %d cannot be broadcast", w.dims[to], size);
    w.dims[to] = size, w.strides[k][to] = n;
  }
  return w;
}

// Each family of operators has a range of codes; see plan/general.go.
void arithmetic(const Call *c), rearrange(const Call *c), machine_learning(const Call *c);
void indexing(const Call *c), detection(const Call *c), stored_weights(const Call *c);

u32 general(const Call *c) {
  node = c->node, heap_high = HEAD->total - SLACK;
  switch (c->op >> 8) {
  case 0: { // Skip the steps of a branch that is not taken.
    const Tensor *condition = input(c, 0);
    if (elements(condition) != 1) fail("the condition has %d values, but must have one", elements(condition));
    return (get_real(condition, 0) != 0) == parameter(c, 0) ? 0 : parameter(c, 1);
  }
  case 1: arithmetic(c); break;
  case 2: rearrange(c); break;
  case 3: machine_learning(c); break;
  case 4: indexing(c); break;
  case 5: detection(c); break;
  case 6: stored_weights(c); break;
  default: __builtin_trap();
  }
  return 0;
}
