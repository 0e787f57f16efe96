// General steps compute one operator on tensors of any type and shape. They derive the shapes of
// their results when they run, so they also work on tensors whose shape depends on the sample. They
// are much slower per element than the float32 steps.
#pragma once
#include "memory.h"

enum { MAX_RANK = 8, MAX_ELEMENTS = 1 << 28 };

// Element types, numbered as in ONNX. A string is an index into the plan's list of strings.
enum { FLOAT32 = 1, UINT8, INT8, UINT16, INT16, INT32, INT64, STRING, BOOL, FLOAT16, FLOAT64, UINT32, UINT64 };

// A Tensor is contiguous and row-major. Its elements are stored as plan.EncodingOf specifies, at
// the address at.
typedef struct { u32 at, type, rank, dims[MAX_RANK]; } Tensor;

// A Call is the arguments of a general step: the inputs, the outputs, and then integer parameters.
typedef struct { u32 op, node, inputs, outputs; Tensor operands[]; } Call;

// begin_sample releases the tensors of the previous sample. Failures report the given number.
void begin_sample(u32 number);
// general runs a step and returns the number of following steps to skip.
u32 general(const Call *c);

// fail reports a fault of the sample on standard error and exits with status 1. Each %d in the
// message is replaced with the next of a and b.
_Noreturn void fail_with(const char *message, i64 a, i64 b);
#define FAIL_WITH(message, a, b, ...) fail_with(message, a, b)
#define fail(...) FAIL_WITH(__VA_ARGS__, 0, 0, 0)

const Tensor *input(const Call *c, u32 i); // null if the input is omitted
i32 parameter(const Call *c, u32 i);
// output returns output i with the given shape. Its elements are not initialised.
const Tensor *output(const Call *c, u32 i, u32 rank, const u32 *dims);
// output_view makes output i the elements of x in another shape, without copying if possible.
void output_view(const Call *c, u32 i, const Tensor *x, u32 rank, const u32 *dims);
// scratch returns uninitialised memory, aligned to 8 bytes, that is valid until the step ends.
void *scratch(u64 bytes);

u32 product(const u32 *dims, u32 from, u32 to); // of dims[from..to)
static inline u32 elements(const Tensor *t) { return product(t->dims, 0, t->rank); }
static inline int is_real(u32 type) { return type == FLOAT32 || type == FLOAT64 || type == FLOAT16; }
static inline int is_wide(u32 type) {
  return 1 << type & (1 << INT32 | 1 << INT64 | 1 << STRING | 1 << FLOAT64 | 1 << UINT32 | 1 << UINT64);
}
static inline u32 width(const Tensor *t) { return is_wide(t->type) ? 8 : 4; } // bytes per element
static inline void *element(const Tensor *t, u32 i) { return (u8 *)(NUMBERS + t->at) + i * width(t); }

// These read and write element i in any type. Writing rounds or wraps the value as Cast does.
f64 get_real(const Tensor *t, u32 i);
i64 get_integer(const Tensor *t, u32 i);
void set_real(const Tensor *t, u32 i, f64 x);
void set_integer(const Tensor *t, u32 i, i64 x);
// single_integer returns the only element of t, and fails if there is not exactly one.
i64 single_integer(const Tensor *t);
// copy_elements copies n elements between tensors of the same type.
static inline void copy_elements(const Tensor *to, u32 i, const Tensor *from, u32 j, u32 n) {
  if (n != 1) __builtin_memmove(element(to, i), element(from, j), n * width(to));
  else if (is_wide(to->type)) *(i64 *)element(to, i) = *(const i64 *)element(from, j);
  else *(u32 *)element(to, i) = *(const u32 *)element(from, j);
}

// These count a negative value from the end, and fail if it is out of range.
u32 checked_axis(i64 axis, u32 rank);
u32 checked_index(i64 index, u32 size);

// A Walk visits the positions of a shape in row-major order, and tracks the offset of the current
// position in up to three operands.
typedef struct {
  u32 rank, dims[MAX_RANK], index[MAX_RANK];
  i32 strides[3][MAX_RANK], at[3];
} Walk;
// broadcast_walk returns a walk over the shape to which the tensors broadcast. y and z may be null.
Walk broadcast_walk(const Tensor *x, const Tensor *y, const Tensor *z);
void row_major(i32 *strides, const Tensor *t);
// advance moves to the next position. After the last one it returns to the first.
static inline void advance(Walk *w) {
  for (u32 a = w->rank; a--;) {
    i32 by = ++w->index[a] < w->dims[a] ? 1 : 1 - (i32)w->dims[a];
    for (int k = 0; k < 3; k++) w->at[k] += by * w->strides[k][a];
    if (by == 1) return;
    w->index[a] = 0;
  }
}

// The functions of the C library, which use only operations that all CPUs round identically.
f64 exp(f64), log(f64), log1p(f64), sin(f64), cos(f64), tan(f64), asin(f64), acos(f64), atan(f64), sinh(f64), cosh(f64), tanh(f64),
    asinh(f64), acosh(f64), atanh(f64), erf(f64), pow(f64, f64), fmod(f64, f64);
