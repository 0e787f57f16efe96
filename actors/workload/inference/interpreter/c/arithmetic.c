// General steps that compute numbers. Integers are computed in 64 bits and wrap when they are
// stored. Reals are computed in float64 and rounded when they are stored, which for the basic
// operations gives the same result as computing in their own type.
#include "tensor.h"

static KERNEL void cast(const Call *c) {
  const Tensor *x = input(c, 0), *y = output(c, 0, x->rank, x->dims);
  for (u32 i = 0, n = elements(x); i < n; i++) {
    if (x->type == UINT64 && y->type == FLOAT32) *(f32 *)element(y, i) = (u64)get_integer(x, i);
    else if (is_real(x->type) || (x->type == UINT64 && is_real(y->type))) set_real(y, i, get_real(x, i));
    else set_integer(y, i, get_integer(x, i));
  }
}

// The order is that of generalUnaryOperators in plan/arithmetic.go.
enum {
  ABS, NEG, SIGN, RELU, NOT, BITWISE_NOT, FLOOR, CEIL, ROUND, SQRT, RECIPROCAL, EXP, LOG, SIGMOID, SOFTPLUS, ERF, SIN, COS, TAN, ASIN,
  ACOS, ATAN, SINH, COSH, TANH, ASINH, ACOSH, ATANH, IS_NAN, IS_INF,
};

static f64 unary_real(u32 op, f64 x, const Call *c) {
  switch (op) {
  case ABS: return __builtin_fabs(x);
  case NEG: return -x;
  case SIGN: return x > 0 ? 1 : x < 0 ? -1 : x == 0 ? 0 : x;
  case RELU: return x < 0 ? 0 : x;
  case NOT: return x == 0;
  case FLOOR: return __builtin_floor(x);
  case CEIL: return __builtin_ceil(x);
  case ROUND: return __builtin_rint(x);
  case SQRT: return __builtin_sqrt(x);
  case RECIPROCAL: return 1 / x;
  case EXP: return exp(x);
  case LOG: return log(x);
  case SIGMOID: return x < 0 ? exp(x) / (1 + exp(x)) : 1 / (1 + exp(-x));
  case SOFTPLUS: return x > 0 ? x + log1p(exp(-x)) : log1p(exp(x));
  case ERF: return erf(x);
  case SIN: return sin(x);
  case COS: return cos(x);
  case TAN: return tan(x);
  case ASIN: return asin(x);
  case ACOS: return acos(x);
  case ATAN: return atan(x);
  case SINH: return sinh(x);
  case COSH: return cosh(x);
  case TANH: return tanh(x);
  case ASINH: return asinh(x);
  case ACOSH: return x < 1 ? __builtin_nan("") : acosh(x);
  case ATANH: return atanh(x);
  case IS_NAN: return x != x;
  case IS_INF: return (parameter(c, 1) && x == -__builtin_inf()) || (parameter(c, 2) && x == __builtin_inf());
  }
  __builtin_trap();
}

static i64 unary_integer(u32 op, i64 x, int is_unsigned) {
  int negative = x < 0 && !is_unsigned;
  switch (op) {
  case ABS: return negative ? -x : x;
  case NEG: return -x;
  case SIGN: return negative ? -1 : x != 0;
  case RELU: return negative ? 0 : x;
  case NOT: return !x;
  }
  return ~x;
}

static KERNEL void unary(const Call *c) {
  const Tensor *x = input(c, 0), *y = output(c, 0, x->rank, x->dims);
  u32 op = parameter(c, 0);
  for (u32 i = 0, n = elements(x); i < n; i++) {
    if (is_real(x->type) || op > BITWISE_NOT) set_real(y, i, unary_real(op, get_real(x, i), c));
    else set_integer(y, i, unary_integer(op, get_integer(x, i), x->type == UINT64));
  }
}

// The order is that of generalBinaryOperators in plan/arithmetic.go.
enum {
  ADD, SUB, MUL, DIV, MIN, MAX, POW, PRELU, EQUAL, LESS, LESS_OR_EQUAL, GREATER, GREATER_OR_EQUAL, AND, OR, XOR, FMOD, MOD, BITWISE_AND,
  BITWISE_OR, BITWISE_XOR, SHIFT_LEFT, SHIFT_RIGHT,
};

static KERNEL f64 binary_real(u32 op, f64 x, f64 z) {
  switch (op) {
  case ADD: return x + z;
  case SUB: return x - z;
  case MUL: return x * z;
  case DIV: return x / z;
  case MIN: return z < x || z != z ? z : x;
  case MAX: return z > x || z != z ? z : x;
  case POW: return pow(x, z);
  case PRELU: return x < 0 ? x * z : x;
  case EQUAL: return x == z;
  case LESS: return x < z;
  case LESS_OR_EQUAL: return x <= z;
  case GREATER: return x > z;
  case GREATER_OR_EQUAL: return x >= z;
  case FMOD: return fmod(x, z);
  }
  __builtin_trap();
}

static i64 integer_power(i64 x, i64 exponent) {
  if (exponent < 0) return x == 1 || x == -1 ? (exponent & 1 ? x : 1) : 0;
  i64 result = 1;
  for (; exponent; exponent >>= 1, x *= x) if (exponent & 1) result *= x;
  return result;
}

static i64 divide(u32 op, i64 x, i64 z, int is_unsigned) {
  if (!z) fail("the integer %d is divided by zero", x);
  if (is_unsigned) return op == DIV ? (u64)x / z : (u64)x % z;
  if (z == -1) return op == DIV ? -x : 0; // the instruction would trap on the smallest integer
  if (op == DIV) return x / z;
  i64 rest = x % z;
  return op == MOD && rest && (rest < 0) != (z < 0) ? rest + z : rest;
}

static KERNEL i64 binary_integer(u32 op, i64 x, i64 z, int is_unsigned) {
  int less = is_unsigned ? (u64)x < (u64)z : x < z;
  switch (op) {
  case ADD: return x + z;
  case SUB: return x - z;
  case MUL: return x * z;
  case DIV: case FMOD: case MOD: return divide(op, x, z, is_unsigned);
  case MIN: return less ? x : z;
  case MAX: return less ? z : x;
  case POW: return integer_power(x, z);
  case PRELU: return x < 0 && !is_unsigned ? x * z : x;
  case EQUAL: return x == z;
  case LESS: return less;
  case LESS_OR_EQUAL: return less || x == z;
  case GREATER: return !less && x != z;
  case GREATER_OR_EQUAL: return !less;
  case AND: case BITWISE_AND: return x & z;
  case OR: case BITWISE_OR: return x | z;
  case XOR: case BITWISE_XOR: return x ^ z;
  case SHIFT_LEFT: return (u64)z < 64 ? (u64)x << z : 0;
  case SHIFT_RIGHT: return (u64)z < 64 ? (u64)x >> z : 0;
  }
  __builtin_trap();
}

static KERNEL void binary(const Call *c) {
  const Tensor *x = input(c, 0), *z = input(c, 1);
  Walk w = broadcast_walk(x, z, 0);
  const Tensor *y = output(c, 0, w.rank, w.dims);
  u32 op = parameter(c, 0), real = is_real(x->type) || is_real(z->type); // only Pow mixes types
  for (u32 i = 0, n = elements(y); i < n; i++, advance(&w)) {
    if (real) set_real(y, i, binary_real(op, get_real(x, w.at[0]), get_real(z, w.at[1])));
    else set_integer(y, i, binary_integer(op, get_integer(x, w.at[0]), get_integer(z, w.at[1]), x->type == UINT64));
  }
}

// The order is that of generalReductions in plan/arithmetic.go.
enum { R_SUM, R_MEAN, R_MAX, R_MIN, R_PROD, R_L1, R_SUM_SQUARE, R_L2, R_LOG_SUM, R_LOG_SUM_EXP, R_ARG_MAX, R_ARG_MIN };

// The next three functions reduce the n elements that w visits from the offset at.
static f64 reduce_real(u32 op, const Tensor *x, u32 at, Walk *w, u32 n) {
  f64 top = op == R_LOG_SUM_EXP ? -__builtin_inf() : 0;
  if (op == R_LOG_SUM_EXP) {
    for (u32 i = 0; i < n; i++, advance(w)) top = binary_real(MAX, top, get_real(x, at + w->at[0]));
    if (top - top != 0) return top; // infinite or NaN
  }
  f64 all = op == R_MAX ? -__builtin_inf() : op == R_MIN ? __builtin_inf() : op == R_PROD;
  for (u32 i = 0; i < n; i++, advance(w)) {
    f64 v = get_real(x, at + w->at[0]);
    v = op == R_L1 ? __builtin_fabs(v) : op == R_L2 || op == R_SUM_SQUARE ? v * v : op == R_LOG_SUM_EXP ? exp(v - top) : v;
    all = binary_real(op == R_MAX ? MAX : op == R_MIN ? MIN : op == R_PROD ? MUL : ADD, all, v);
  }
  return op == R_MEAN ? all / n : op == R_L2 ? __builtin_sqrt(all) : op >= R_LOG_SUM ? top + log(all) : all;
}

static i64 reduce_integer(u32 op, const Tensor *x, u32 at, Walk *w, u32 n) {
  int is_unsigned = x->type == UINT64, extreme = op == R_MAX || op == R_MIN;
  if (!n && (extreme || op == R_MEAN)) fail("the tensor of integers to reduce is empty");
  i64 all = extreme ? get_integer(x, at) : op == R_PROD;
  for (u32 i = 0; i < n; i++, advance(w)) {
    i64 v = get_integer(x, at + w->at[0]);
    v = op == R_L1 ? unary_integer(ABS, v, is_unsigned) : op == R_SUM_SQUARE ? v * v : v;
    all = binary_integer(op == R_MAX ? MAX : op == R_MIN ? MIN : op == R_PROD ? MUL : ADD, all, v, is_unsigned);
  }
  return op == R_MEAN ? divide(DIV, all, n, is_unsigned) : all;
}

static u32 find_extreme(u32 op, int last, const Tensor *x, u32 at, Walk *w, u32 n) {
  if (!n) fail("the axis to search is empty");
  u32 better = (op == R_ARG_MAX ? GREATER : LESS) + last, best = 0, best_at = at;
  for (u32 i = 0; i < n; i++, advance(w)) {
    u32 here = at + w->at[0];
    if (is_real(x->type) ? binary_real(better, get_real(x, here), get_real(x, best_at)) != 0
                         : binary_integer(better, get_integer(x, here), get_integer(x, best_at), x->type == UINT64) != 0)
      best = i, best_at = here;
  }
  return best;
}

// The inputs are the tensor and the axes, which are all axes if omitted or empty. The parameters
// are the reduction, keepdims and select_last_index.
static KERNEL void reduce(const Call *c) {
  const Tensor *x = input(c, 0), *axes = input(c, 1);
  u32 op = parameter(c, 0), reduced = axes && elements(axes) ? 0 : ~0u, rank = 0, dims[MAX_RANK];
  for (u32 i = 0; axes && i < elements(axes); i++) reduced |= 1 << checked_axis(get_integer(axes, i), x->rank);
  i32 strides[MAX_RANK];
  row_major(strides, x);
  Walk outer = {0}, inner = {0};
  for (u32 a = 0; a < x->rank; a++) {
    Walk *w = reduced >> a & 1 ? &inner : &outer;
    w->dims[w->rank] = x->dims[a], w->strides[0][w->rank++] = strides[a];
    if (w == &outer || parameter(c, 1)) dims[rank++] = w == &outer ? x->dims[a] : 1;
  }
  const Tensor *y = output(c, 0, rank, dims);
  for (u32 i = 0, all = elements(y), n = product(inner.dims, 0, inner.rank); i < all; i++, advance(&outer)) {
    if (op >= R_ARG_MAX) set_integer(y, i, find_extreme(op, parameter(c, 2), x, outer.at[0], &inner, n));
    else if (is_real(x->type) || op >= R_L2) set_real(y, i, reduce_real(op, x, outer.at[0], &inner, n));
    else set_integer(y, i, reduce_integer(op, x, outer.at[0], &inner, n));
  }
}

// The parameters are the axis, whether to return logarithms, and whether the following axes are
// included, as before opset 13.
static KERNEL void softmax(const Call *c) {
  const Tensor *x = input(c, 0), *y = output(c, 0, x->rank, x->dims);
  u32 a = checked_axis(parameter(c, 0), x->rank), end = parameter(c, 2) ? x->rank : a + 1;
  u32 outer = product(x->dims, 0, a), n = product(x->dims, a, end), inner = product(x->dims, end, x->rank);
  for (u32 i = 0; i < outer; i++) for (u32 j = 0; j < inner; j++) {
    u32 at = i * n * inner + j;
    f64 top = -__builtin_inf(), sum = 0;
    for (u32 k = 0; k < n; k++) top = binary_real(MAX, top, get_real(x, at + k * inner));
    for (u32 k = 0; k < n; k++) sum += exp(get_real(x, at + k * inner) - top);
    for (u32 k = 0; k < n; k++) {
      f64 v = get_real(x, at + k * inner) - top;
      set_real(y, at + k * inner, parameter(c, 1) ? v - log(sum) : exp(v) / sum);
    }
  }
}

static KERNEL void matrix_product(const Call *c) {
  const Tensor *x = input(c, 0), *z = input(c, 1);
  if (!x->rank || !z->rank) fail("an operand of a matrix product has no axis");
  Tensor x_batch = *x, z_batch = *z;
  x_batch.rank -= x->rank > 1 ? 2 : 1, z_batch.rank -= z->rank > 1 ? 2 : 1;
  u32 m = x->rank > 1 ? x->dims[x->rank - 2] : 1, k = x->dims[x->rank - 1], n = z->rank > 1 ? z->dims[z->rank - 1] : 1;
  if (z->dims[z_batch.rank] != k) fail("matrices with %d columns and %d rows cannot be multiplied", k, z->dims[z_batch.rank]);
  Walk w = broadcast_walk(&x_batch, &z_batch, 0);
  Tensor shape = {.rank = w.rank};
  __builtin_memcpy(shape.dims, w.dims, sizeof w.dims);
  if (x->rank > 1) shape.dims[shape.rank++] = m;
  if (z->rank > 1) shape.dims[shape.rank++] = n;
  const Tensor *y = output(c, 0, shape.rank, shape.dims);
  for (u32 to = 0, all = elements(y); to < all; advance(&w)) for (u32 i = 0; i < m; i++) for (u32 j = 0; j < n; j++, to++) {
    u32 row = (w.at[0] * m + i) * k, column = w.at[1] * k * n + j;
    f64 real = 0;
    i64 integer = 0;
    if (is_real(x->type)) for (u32 t = 0; t < k; t++) real += get_real(x, row + t) * get_real(z, column + t * n);
    else for (u32 t = 0; t < k; t++) integer += get_integer(x, row + t) * get_integer(z, column + t * n);
    if (is_real(x->type)) set_real(y, to, real);
    else set_integer(y, to, integer);
  }
}

static KERNEL void range(const Call *c) {
  const Tensor *start = input(c, 0), *limit = input(c, 1), *delta = input(c, 2);
  if (elements(start) != 1 || elements(limit) != 1 || elements(delta) != 1) fail("start, limit and delta must each be a single number");
  int real = is_real(start->type);
  f64 distance = real ? get_real(limit, 0) - get_real(start, 0) : get_integer(limit, 0) - get_integer(start, 0);
  f64 count = __builtin_ceil(distance / get_real(delta, 0));
  if (!(count <= MAX_ELEMENTS) || get_real(delta, 0) == 0) fail("the range is infinite or too long");
  u32 n = count > 0 ? count : 0;
  const Tensor *y = output(c, 0, 1, &n);
  for (u32 i = 0; i < n; i++) {
    if (real) set_real(y, i, get_real(start, 0) + i * get_real(delta, 0));
    else set_integer(y, i, get_integer(start, 0) + i * get_integer(delta, 0));
  }
}

void arithmetic(const Call *c) {
  switch (c->op & 255) {
  case 0: cast(c); break;
  case 1: unary(c); break;
  case 2: binary(c); break;
  case 3: reduce(c); break;
  case 4: softmax(c); break;
  case 5: matrix_product(c); break;
  case 6: range(c); break;
  default: __builtin_trap();
  }
}
