// General steps that prepare features, and that turn a model's scores into its outputs.
#include "ml.h"

// probit uses Winitzki's approximation of the inverse error function, as onnxruntime does.
static f64 probit(f64 p) {
  const f64 a = 0.147, pi = 3.14159;
  f64 x = 2 * p - 1, logarithm = log((1 - x) * (1 + x)), middle = 2 / (pi * a) + logarithm / 2;
  return __builtin_copysign(__builtin_sqrt(2 * (__builtin_sqrt(middle * middle - logarithm / a) - middle)), x);
}

static void softmax_scores(f64 *scores, u32 n, int keep_zeros) {
  f64 top = scores[first_largest(scores, n)], sum = 0;
  ONCE for (u32 i = 0; i < n; i++) sum += scores[i] = keep_zeros && __builtin_fabs(scores[i]) <= 1e-7 ? 0 : exp(scores[i] - top);
  ONCE for (u32 i = 0; i < n; i++) scores[i] /= sum;
}

KERNEL void write_scores(const Tensor *y, u32 row, f64 *scores, u32 completion, u32 transform) {
  u32 n = y->dims[1];
  if (completion != ALL_SCORES) {
    scores[1] = scores[0], scores[0] = completion == COMPLEMENT ? 1 - scores[1] : -scores[1];
    if (completion == COMPLEMENT || transform != LOGISTIC) transform = NO_TRANSFORM;
  }
  if (n == 1 && transform != PROBIT) transform = NO_TRANSFORM;
  if (transform == SOFTMAX || transform == SOFTMAX_ZERO) softmax_scores(scores, n, transform == SOFTMAX_ZERO);
  for (u32 i = 0; i < n; i++) set_real(y, row * n + i, transform == LOGISTIC ? logistic(scores[i]) : transform == PROBIT ? probit(scores[i]) : scores[i]);
}

// The inputs are the scores of a linear model and, for a classifier, its labels. The parameters are
// the transform and the completion. The outputs are the final scores and the label.
static KERNEL void linear_scores(const Call *c) {
  const Tensor *x = input(c, 0), *labels = input(c, 1);
  u32 rows = x->dims[0], n = x->dims[1], completion = parameter(c, 1);
  const Tensor *y = output_matrix(c, 0, rows, completion == ALL_SCORES ? n : 2), *label = labels ? output(c, 1, 1, &rows) : 0;
  f64 *scores = scratch_reals(n + 1);
  for (u32 row = 0; row < rows; row++) {
    for (u32 i = 0; i < n; i++) scores[i] = get_real(x, row * n + i);
    if (label) copy_elements(label, row, labels, n == 1 ? scores[0] > 0 : first_largest(scores, n), 1);
    write_scores(y, row, scores, completion, parameter(c, 0));
  }
}

enum { NORM_MAX, NORM_L1, NORM_L2 };

static KERNEL void normalize_rows(const Call *c) { // the parameter is the norm
  const Tensor *x = input(c, 0), *y = output(c, 0, x->rank, x->dims);
  u32 kind = parameter(c, 0), n = x->dims[x->rank - 1];
  for (u32 at = 0, all = elements(x); at < all; at += n) {
    f64 norm = kind == NORM_MAX ? -__builtin_inf() : 0;
    for (u32 i = at; i < at + n; i++) {
      f64 v = get_real(x, i);
      norm = kind == NORM_MAX ? (v > norm ? v : norm) : norm + (kind == NORM_L1 ? __builtin_fabs(v) : v * v);
    }
    if (kind == NORM_L2) norm = __builtin_sqrt(norm);
    for (u32 i = at; i < at + n; i++) set_real(y, i, get_real(x, i) / (norm == 0 ? 1 : norm));
  }
}

static KERNEL void binarize(const Call *c) { // input 1 is the threshold
  const Tensor *x = input(c, 0), *y = output(c, 0, x->rank, x->dims);
  f64 threshold = get_real(input(c, 1), 0);
  for (u32 i = 0, n = elements(x); i < n; i++) {
    f64 v = get_real(x, i);
    if (v != v) fail("value %d of the node's input is missing (NaN)", i + 1);
    set_real(y, i, v > threshold);
  }
}

// find_key returns the position of element i of x among the sorted keys, or their number if it is
// not one of them. Reals are compared by the bits that realKey in plan/encoders.go gives them.
static KERNEL u32 find_key(const Tensor *keys, const Tensor *x, u32 i) {
  union { i64 integer; f64 real; } key = {get_integer(x, i)};
  if (is_real(x->type)) {
    key.real = get_real(x, i);
    if (key.real == 0 || key.real != key.real) key.integer = key.real == 0 ? 0 : -1;
  }
  const i64 *sorted = element(keys, 0);
  u32 n = keys->dims[0], low = 0;
  for (u32 high = n; low < high;) {
    u32 middle = (low + high) / 2;
    if (sorted[middle] < key.integer) low = middle + 1;
    else high = middle;
  }
  return low < n && sorted[low] == key.integer ? low : n;
}

// Input 1 has the keys. Input 2 has their values, and then the default.
static KERNEL void look_up(const Call *c) {
  const Tensor *x = input(c, 0), *keys = input(c, 1), *values = input(c, 2), *y = output(c, 0, x->rank, x->dims);
  for (u32 i = 0, n = elements(x); i < n; i++) copy_elements(y, i, values, find_key(keys, x, i), 1);
}

// Input 1 has the categories, and input 2 their columns. The parameters are the number of columns
// and whether unknown categories are allowed.
static KERNEL void encode_one_hot(const Call *c) {
  const Tensor *x = input(c, 0), *keys = input(c, 1), *columns = input(c, 2);
  u32 n = parameter(c, 0), dims[MAX_RANK + 1];
  __builtin_memcpy(dims, x->dims, sizeof x->dims);
  dims[x->rank] = n;
  const Tensor *y = output(c, 0, x->rank + 1, dims);
  __builtin_memset(element(y, 0), 0, elements(y) * width(y));
  for (u32 i = 0, all = elements(x); i < all; i++) {
    u32 at = find_key(keys, x, i);
    if (at < keys->dims[0]) set_real(y, i * n + get_integer(columns, at), 1);
    else if (!parameter(c, 1)) fail("a value is not one of the %d categories that the model knows, and the model does not ignore unknown ones", n);
  }
}

void machine_learning(const Call *c) {
  switch (c->op & 255) {
  case 0: tree_ensemble(c); break;
  case 1: linear_scores(c); break;
  case 2: kernel_values(c); break;
  case 3: pairwise_vote(c); break;
  case 4: normalize_rows(c); break;
  case 5: binarize(c); break;
  case 6: look_up(c); break;
  case 7: encode_one_hot(c); break;
  default: __builtin_trap();
  }
}
